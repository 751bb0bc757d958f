/** What an error answer of S3 means, and what to do about it. */
import type { StoreFailureKind } from "../../engine/ports/store.ts";
import type { LinkAnswer } from "./http-link.ts";
import type { S3Keys } from "./s3-keys.ts";
import type { S3Place } from "./s3-place.ts";
import { textOf } from "./xml-text.ts";

export interface Refusal {
  readonly kind: StoreFailureKind;
  readonly why: string;
}

export interface Asked {
  readonly place: S3Place;
  readonly keys: S3Keys;
  readonly verb: "create" | "get" | "list" | "delete" | "lifecycle";
}

const permissionOf = {
  create: "s3:PutObject",
  // Without the second, AWS answers 403 for a name that is free.
  get: "s3:GetObject and s3:ListBucket",
  list: "s3:ListBucket",
  delete: "s3:DeleteObject",
  lifecycle: "s3:GetLifecycleConfiguration",
} as const;

/** Stores allow 15 minutes. Far below that, the request was held up and the clocks are right. */
const skewMsHarmless = 5 * 60_000;

/** Codes that may pass although their status is that of a lasting error. */
const passing = /^(RequestTimeout|IncompleteBody|BadDigest|XAmzContentSHA256Mismatch|.*Throttl.*)$/;

export function codeOf({ body }: LinkAnswer): string | undefined {
  return textOf(body.toString(), "Code");
}

/** The bucket's region, if the answer says that the request was meant for another. */
export function rightRegionOf(answer: LinkAnswer): string | undefined {
  if (answer.status !== 301 && answer.status !== 400) return undefined;
  if (!/Redirect|AuthorizationHeader|Region|Location/.test(codeOf(answer) ?? "")) return undefined;
  const region = answer.headers["x-amz-bucket-region"] ?? textOf(answer.body.toString(), "Region");
  return typeof region === "string" && /^[\w-]+$/.test(region) ? region : undefined;
}

/** Only the code and the message are quoted: the rest of an answer may repeat the session token. */
export function refusalOf(answer: LinkAnswer, asked: Asked): Refusal {
  const { status } = answer;
  const { place, keys, verb } = asked;
  const code = codeOf(answer) ?? "";
  const said = `${status} ${code}`.trim();
  const failed = (why: string): Refusal => ({ kind: "failed", why: `${why} (${said})` });
  const mayPass: Refusal = { kind: "unavailable", why: said };
  if (status === 507 || /Quota|StorageFull/.test(code)) {
    return { kind: "full", why: `the bucket has no space left (${said})` };
  }
  if (status === 501) {
    if (verb !== "create") return failed("the service does not implement this request");
    if (Object.keys(place.createHeaders).length > 1) {
      return failed(
        "the service lacks conditional writes, or the encryption that --s3-sse asks for",
      );
    }
    return failed("the service has no conditional writes, which lockd needs; use another");
  }
  if (status >= 500 || [307, 408, 409, 412, 429, 499].includes(status)) return mayPass;
  if (passing.test(code)) return mayPass;
  if (code === "NoSuchBucket") return failed(`there is no bucket ${place.bucket}; create it first`);
  if (code === "RequestTimeTooSkewed") {
    const aheadMs = Date.now() - Date.parse(answer.headers.date ?? "");
    if (Math.abs(aheadMs) < skewMsHarmless) return mayPass;
    const minutes = Math.round(Math.abs(aheadMs) / 60_000);
    const how = `${minutes} minutes ${aheadMs > 0 ? "ahead of" : "behind"}`;
    return failed(`this machine's clock is ${how} the store's; set it, with NTP for example`);
  }
  if (/^(ExpiredToken|TokenRefreshRequired)$/.test(code)) {
    if (keys.expired()) return mayPass;
    return failed(`the session token that goes with ${keys.source} has expired; get a new one`);
  }
  const region = rightRegionOf(answer);
  if (region !== undefined && region !== place.region) {
    const option = place.kind === "aws" ? "--aws-region " : "?region=";
    return failed(`the bucket is in the region ${region}; use ${option}${region}`);
  }
  if (/^(InvalidAccessKeyId|SignatureDoesNotMatch|InvalidToken(Id)?)$/.test(code)) {
    const part = code.startsWith("InvalidToken") ? "session token" : "access key or its secret";
    return failed(`the ${part} is wrong; it comes from ${keys.source}`);
  }
  if (/HTTP request (was sent )?to (an )?HTTPS/.test(answer.body.toString())) {
    return failed("the service wants TLS; leave out insecure=1");
  }
  if (code === "") return failed(`${place.endpoint} does not answer like S3; check host and port`);
  const message = (textOf(answer.body.toString(), "Message") ?? "refused").slice(0, 300);
  if (status !== 401 && status !== 403) return failed(message);
  const fix =
    keys.source === "anonymous"
      ? "set LOCKD_S3_ACCESS_KEY_ID and LOCKD_S3_SECRET_ACCESS_KEY"
      : `the key from ${keys.source} needs ${permissionOf[verb]}`;
  const kind = verb === "create" || verb === "delete" ? "read_only" : "failed";
  return { kind, why: `${message.replace(/\.$/, "")} (${said}); ${fix}` };
}
