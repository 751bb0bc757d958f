/** Where the requests for an `s3://` or `aws://` URL go, and what each new object is sent with. */
import { failure } from "../../api/errors.ts";
import type { S3Url } from "../store-url.ts";
import type { BlobSettings } from "./blob-settings.ts";
import type { LinkPlace } from "./http-link.ts";

export interface S3Place extends LinkPlace {
  readonly kind: S3Url["kind"];
  readonly label: string;
  /** The service's host; `host` has the bucket before it unless the bucket is in the path. */
  readonly endpoint: string;
  readonly bucket: string;
  /** Empty, or a slash and the bucket. */
  readonly bucketPath: string;
  readonly prefix: string;
  /** Undefined if nobody has named one. */
  readonly region: string | undefined;
  /** The condition that the name is free, and encryption by the service. */
  readonly createHeaders: Readonly<Record<string, string>>;
}

const awsHost = /\.amazonaws\.com(\.cn)?$/;
const alibabaHost = /\.aliyuncs\.com$/;

/** @throws invalid_store */
export function s3Place(url: S3Url, settings: BlobSettings): S3Place {
  const { kind, bucket, prefix, isSecure } = url;
  const label = `${kind}://${kind === "s3" ? `${url.host}/` : ""}${bucket}/${prefix}`.slice(0, -1);
  const refuse = (why: string): Error => failure("invalid_store", `${label}: ${why}`);
  const region = regionOf(url, settings);
  if (kind === "aws" && region === undefined) {
    throw refuse("name the bucket's region with --aws-region, AWS_REGION or ?region=");
  }
  if (region !== undefined && !/^[\w-]+$/.test(region)) {
    throw refuse(`"${region}" is not a region; write it like eu-north-1`);
  }
  const named = url.host ?? `s3.${region}.amazonaws.com${region?.startsWith("cn-") ? ".cn" : ""}`;
  const parsed = URL.parse(`${isSecure ? "https" : "http"}://${named}`);
  if (parsed === null || parsed.href !== `${parsed.origin}/`) {
    throw refuse("the endpoint must be a host, or host:port");
  }
  const { host: endpoint, hostname } = parsed;
  // Certificates cover one label before the endpoint, so a bucket with dots goes into the path.
  const fitsHost = /^[a-z0-9-]+$/.test(bucket);
  const wantsHost = awsHost.test(hostname) || alibabaHost.test(hostname);
  const inPath = url.pathStyle ?? !(fitsHost && wantsHost);
  const host = inPath ? endpoint : `${bucket}.${endpoint}`;
  if (!URL.canParse(`http://${host}`)) throw refuse(`${host} is no host; leave out path-style`);
  const createHeaders = { ...conditionOf(hostname), ...encryptionOf(url, settings) };
  if (/[^ -~]/.test(Object.values(createHeaders).join())) {
    throw refuse("the KMS key id holds a line break or the like");
  }
  return {
    kind,
    label,
    endpoint,
    host,
    isSecure,
    bucket,
    bucketPath: inPath ? `/${escaped(bucket)}` : "",
    prefix,
    region,
    createHeaders,
  };
}

/** Path and sorted query of a request for an object or, without a name, for the bucket. */
export function s3Target(
  { bucketPath, prefix }: Pick<S3Place, "bucketPath" | "prefix">,
  name: string | undefined,
  query: Readonly<Record<string, string>> = {},
): string {
  const key = name === undefined ? "" : `/${escaped(prefix + name).replaceAll("%2F", "/")}`;
  const path = bucketPath + key || "/";
  const options = Object.keys(query).sort();
  const pairs = options.map((option) => `${option}=${escaped(query[option] ?? "")}`);
  return pairs.length === 0 ? path : `${path}?${pairs.join("&")}`;
}

/** As signatures want it: everything but letters, digits and `-._~`. */
function escaped(text: string): string {
  const percent = (sign: string): string => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`;
  return encodeURIComponent(text).replace(/[!'()*]/g, percent);
}

function regionOf(url: S3Url, { awsRegion, env = process.env }: BlobSettings): string | undefined {
  if (url.kind === "s3") {
    return url.region ?? /\bs3[.-](?:dualstack\.)?([\w-]+)\.amazonaws\./.exec(url.host ?? "")?.[1];
  }
  const fromEnv = env.LOCKD_AWS_REGION || env.AWS_REGION || env.AWS_DEFAULT_REGION;
  return awsRegion || fromEnv || url.region;
}

function conditionOf(hostname: string): Record<string, string> {
  if (/(^|\.)googleapis\.com$/.test(hostname)) return { "x-goog-if-generation-match": "0" };
  if (alibabaHost.test(hostname)) return { "x-oss-forbid-overwrite": "true" };
  return { "if-none-match": "*" };
}

/** A key without a mode means KMS: nobody names a key in order not to use it. */
function encryptionOf(url: S3Url, settings: BlobSettings): Record<string, string> {
  const { env = process.env } = settings;
  const ofAws = settings.awsKmsKeyId || env.LOCKD_AWS_KMS_KEY_ID || env.AWS_KMS_KEY_ID;
  const keyId = url.kmsKeyId || (url.kind === "aws" && ofAws) || settings.s3KmsKeyId;
  const mode = settings.s3Sse ?? (keyId ? "aws:kms" : undefined);
  if (mode === undefined) return {};
  const header = "x-amz-server-side-encryption";
  if (mode !== "aws:kms" || !keyId) return { [header]: mode };
  return { [header]: mode, [`${header}-aws-kms-key-id`]: keyId };
}
