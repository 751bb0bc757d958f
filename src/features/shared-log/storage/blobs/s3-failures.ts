/** Translates S3's error responses into failures that name a fix. */
import type { StoreFailureKind } from "../../../../ports/store.ts";
import { chainSource, type S3Connection } from "./s3-client.ts";

const permissionOf = {
  create: "s3:PutObject",
  // Without the second, AWS returns 403 for a name that does not exist.
  get: "s3:GetObject and s3:ListBucket",
  list: "s3:ListBucket",
  delete: "s3:DeleteObject",
  lifecycle: "s3:GetLifecycleConfiguration",
  versioning: "s3:GetBucketVersioning",
} as const;

export type S3Verb = keyof typeof permissionOf;

export interface S3Response {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: Buffer;
  /** What the SDK has read from the body of an error. */
  readonly error?: { readonly Code?: string; readonly Region?: string; readonly message: string };
}

/** Stores allow 15 minutes. Far below that, the request was held up and the clocks are right. */
const skewMsHarmless = 5 * 60_000;

/** Codes that are transient although their status is that of a permanent error. */
const transientCodes =
  /^(RequestTimeout|IncompleteBody|BadDigest|XAmzContentSHA256Mismatch|.*Throttl.*)$/;
const expiredKey = /^(ExpiredToken|TokenRefreshRequired)$/;
const wrongKey = /^(InvalidAccessKeyId|SignatureDoesNotMatch|InvalidToken(Id)?)$/;

export const rejectsKey = (code = ""): boolean => expiredKey.test(code) || wrongKey.test(code);

/** The bucket's region, if the response says that the request went to another. */
export function rightRegionOf({ headers, error }: S3Response): string | undefined {
  if (!/Redirect|AuthorizationHeader|Region|Location/.test(error?.Code ?? "")) return undefined;
  return /^[\w-]+$/.exec(headers["x-amz-bucket-region"] ?? error?.Region ?? "")?.[0];
}

/**
 * Only the code and the message are quoted: the rest of a response may repeat the session token.
 */
export function explainError(
  response: S3Response,
  verb: S3Verb,
  { location, keys }: Pick<S3Connection, "location" | "keys">,
): { readonly kind: StoreFailureKind; readonly why: string; readonly retryAfterMs?: number } {
  const { status, error } = response;
  const code = error?.Code ?? "";
  const summary = `${status} ${code}`.trim();
  const failed = (why: string) => ({ kind: "failed", why: `${why} (${summary})` }) as const;
  const transient = { kind: "unavailable", why: summary } as const;
  const sse = location.encryption.ServerSideEncryption;
  if (status < 300) {
    const what = `holds an error, is cut off, or shows that ${location.endpoint} is not S3`;
    return { ...transient, why: `the response has the status ${status}, but ${what}` };
  }
  if (status === 507 || /Quota|StorageFull/.test(code)) {
    return { kind: "full", why: `the bucket has no space left (${summary})` };
  }
  if (status === 501) {
    if (verb !== "create") return failed("the service does not implement this request");
    if (sse) return failed(`the service lacks conditional writes, or the encryption ${sse}`);
    return failed("the service has no conditional writes, which lockd needs; use another");
  }
  if (/^(Permanent|Temporary)Redirect$/.test(code)) {
    const region = rightRegionOf(response) ?? "another region";
    return failed(`the bucket is in ${region}; name that region's host, or use aws:// without one`);
  }
  if (status === 429 || (status >= 500 && code !== "")) {
    return { ...transient, retryAfterMs: Number(response.headers["retry-after"]) * 1000 || 0 };
  }
  if (status >= 500 || [307, 408, 409, 412, 499].includes(status)) return transient;
  if (transientCodes.test(code)) return transient;
  if (code === "NoSuchBucket")
    return failed(`there is no bucket ${location.bucket}; create it first`);
  if (code === "NoSuchKey" && location.url?.pathname.endsWith(`/${location.bucket}`)) {
    return failed(`leave the bucket's name out of ${location.chosenBy}`);
  }
  if (code === "RequestTimeTooSkewed") {
    const aheadMs = Date.now() - Date.parse(response.headers.date ?? "");
    if (!(Math.abs(aheadMs) >= skewMsHarmless)) return transient;
    const minutes = Math.round(Math.abs(aheadMs) / 60_000);
    const how = `${minutes} minutes ${aheadMs > 0 ? "ahead of" : "behind"}`;
    return failed(`this machine's clock is ${how} the store's; set it, with NTP for example`);
  }
  if (expiredKey.test(code)) {
    const expired = failed(`the session token from ${keys.source} has expired; get a new one`);
    return keys.source === chainSource ? { ...expired, kind: "unavailable" } : expired;
  }
  if (wrongKey.test(code)) {
    const part = code.startsWith("InvalidToken") ? "session token" : "access key or its secret";
    return failed(`the ${part} is wrong; it comes from ${keys.source}`);
  }
  if (/HTTP request (was sent )?to (an )?HTTPS/.test(response.body.toString())) {
    return failed(
      `the service wants TLS; ${location.chosenBy ? "use https://" : "leave out insecure=1"}`,
    );
  }
  if (status === 407) return failed("the proxy in HTTP_PROXY wants a user and a password");
  if (code === "")
    return failed(`${location.endpoint} does not respond like S3; check host and port`);
  const message = (error?.message ?? "").slice(0, 300).replace(/\.$/, "");
  if (status !== 401 && status !== 403) return failed(message);
  const kind = verb === "create" || verb === "delete" ? "read_only" : "failed";
  return { kind, why: `${message} (${summary}); ${permissionFix(verb, keys.source, sse)}` };
}

function permissionFix(verb: S3Verb, source: string, sse: string | undefined): string {
  let fix = `the key from ${source} needs ${permissionOf[verb]}`;
  if (verb === "create" && !sse) fix += "; if the bucket demands encryption, set LOCKD_S3_SSE";
  if (/create|get/.test(verb) && sse?.includes("kms")) fix += ", kms:GenerateDataKey, kms:Decrypt";
  if (source === "anonymous") fix = "set LOCKD_S3_ACCESS_KEY_ID and LOCKD_S3_SECRET_ACCESS_KEY";
  return fix;
}
