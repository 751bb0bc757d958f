/** The credentials for a bucket. */
import { failure } from "../../api/errors.ts";
import type { BlobSettings } from "./blob-settings.ts";
import { NoAnswer, stallMsDefault } from "./http-link.ts";
import type { S3Place } from "./s3-place.ts";

export interface S3Key {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
  readonly expiration?: Date;
}

export interface S3Keys {
  /** For messages: a variable's name, "the AWS credential chain" or "anonymous". */
  readonly source: string;
  /** Undefined for anonymous access. @throws NoAnswer, or the signal's reason */
  current(signal?: AbortSignal): Promise<S3Key | undefined>;
  /** The store has called the key expired. Returns whether a new one can be had. */
  expired(): boolean;
}

/** The variables of the key, the secret and the session token, in order of precedence. */
const variablesOf = {
  s3: [
    ["LOCKD_S3_ACCESS_KEY_ID", "LOCKD_S3_SECRET_ACCESS_KEY", "LOCKD_S3_SESSION_TOKEN"],
    ["LOCKD_S3_ROOT_USER", "LOCKD_S3_ROOT_PASSWORD"],
  ],
  aws: [["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]],
} as const;

const renewBeforeMs = 5 * 60_000;
const renewEveryMsMin = 10_000;

/** @throws invalid_store for half a pair, and if the AWS chain finds nothing */
export async function s3Keys(place: S3Place, { env = process.env }: BlobSettings): Promise<S3Keys> {
  const refuse = (why: string): Error => failure("invalid_store", `${place.label}: ${why}`);
  for (const names of variablesOf[place.kind]) {
    const [accessKeyId, secretAccessKey, sessionToken] = names.map((name) => env[name]?.trim());
    if (!accessKeyId && !secretAccessKey) continue;
    if (!accessKeyId || !secretAccessKey) {
      throw refuse(`credentials incomplete: set both ${names[0]} and ${names[1]}`);
    }
    if (/[^ -~]/.test(`${accessKeyId}${sessionToken ?? ""}`)) {
      throw refuse(`${names[0]} or its session token holds a line break or the like`);
    }
    const key = { accessKeyId, secretAccessKey, ...(sessionToken ? { sessionToken } : {}) };
    return { source: names[0], current: async () => key, expired: () => false };
  }
  if (place.kind === "s3") {
    return { source: "anonymous", current: async () => undefined, expired: () => false };
  }
  const { S3Client } = await import("@aws-sdk/client-s3");
  const { credentials } = new S3Client({ region: place.region ?? "" }).config;
  try {
    return renewedKeys(await credentials(), () => credentials({ forceRefresh: true }));
  } catch (error) {
    const fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or use a role";
    throw refuse(`no AWS credentials (${firstLine(error)}); ${fix}`);
  }
}

/** Renews in the background ahead of time; requests wait only for a key that has run out. */
export function renewedKeys(first: S3Key, fetchKey: () => Promise<S3Key>): S3Keys {
  let key = first;
  let endsMs = key.expiration?.getTime() ?? Infinity;
  let askedMs = -Infinity;
  let renewal: Promise<void> | undefined;
  const renew = async (): Promise<void> => {
    askedMs = Date.now();
    key = await fetchKey();
    endsMs = key.expiration?.getTime() ?? Infinity;
  };
  return {
    source: "the AWS credential chain",
    async current(signal) {
      const nowMs = Date.now();
      const isDue = nowMs > endsMs - renewBeforeMs && nowMs > askedMs + renewEveryMsMin;
      if (nowMs < endsMs && !isDue) return key;
      renewal ??= renew().finally(() => {
        renewal = undefined;
      });
      if (nowMs < endsMs) renewal.catch(() => {});
      else await awaited(renewal, signal);
      return key;
    },
    expired() {
      endsMs = 0;
      return true;
    },
  };
}

function awaited(renewal: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
  const limit = AbortSignal.any([AbortSignal.timeout(stallMsDefault), ...(signal ? [signal] : [])]);
  return new Promise((resolve, reject) => {
    const fail = (error: unknown): void => {
      const why = `the AWS credentials could not be renewed: ${firstLine(error)}`;
      reject(signal?.aborted ? signal.reason : new NoAnswer(why));
    };
    renewal.then(resolve, fail);
    if (limit.aborted) fail(limit.reason);
    limit.addEventListener("abort", () => fail(limit.reason));
  });
}

function firstLine(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).split("\n")[0] ?? "";
}
