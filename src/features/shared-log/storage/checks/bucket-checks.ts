/** The checks of `verify store` for a bucket of S3 or a container of Azure. */

import { messageOf } from "../../../../platform/system-errors.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import {
  type CheckWarning,
  type NamedCheck,
  runChecks,
  type StoreCheck,
  StoreUnfitError,
} from "../../../../storage/store-checks.ts";
import { type AzureUrl, hostnameOf, type S3Url } from "../../../../storage/url-parts.ts";
import { azureAccess } from "../blobs/azure-access.ts";
import type { S3Blobs } from "../blobs/s3-blobs.ts";
import { contentPrefix } from "../log/body-parts.ts";
import { leftoverMs, probePrefix, StoreProbe } from "../log/create-once.ts";
import { checkpointPrefix, framePrefix } from "../log/log-objects.ts";
import { checkReachable } from "../log/open-handle.ts";
import type { LogCheckContext, LogCheckReport } from "./stored-log.ts";

const logFolders = [framePrefix, checkpointPrefix, contentPrefix];

const minioHint =
  "MinIO on a single drive may lose acknowledged writes in a power cut, and fencing tokens " +
  "with them; several drives help only with a build after 2025-10-22, as older ones can " +
  "ignore the condition of a write there";

/** Only Azure's management API shows those rules, and it needs other credentials. */
const azureHint =
  "lockd cannot see the account's lifecycle rules; none may delete or archive the store's " +
  "blobs; soft delete and versioning keep all that lockd deletes";

export async function bucketChecks(
  url: S3Url | AzureUrl,
  settings: BlobSettings,
  run: LogCheckContext,
): Promise<LogCheckReport> {
  const prefix = url.prefix.slice(0, -1);
  if (url.kind === "azure") {
    const { access } = azureAccess(url, settings);
    const { endpoint, account, source } = access;
    const checks = await objectChecks(run, ["ContainerExists", "ListBlobs"], []);
    return {
      endpoint,
      insecure: endpoint.startsWith("http:"),
      bucket: url.container,
      prefix,
      credentials: { access_key: account, has_secret: true, source },
      hint: azureHint,
      checks: [...checks, ...(await serviceWarning({ origin: endpoint, bucket: url.container }))],
    };
  }
  const s3 = run.requests.ports.blobs as S3Blobs;
  const key = await s3.keys.current();
  const lifecycle: NamedCheck = ["LifecycleRules", () => lifecycleRules(s3, run)];
  const checks = await objectChecks(run, ["BucketExists", "ListObjects"], [lifecycle]);
  const needsPolicy = url.kind === "aws" && checks.some(({ ok }) => !ok);
  const { endpoint, isSecure, bucket } = s3.location;
  const isMinio = /^minio/i.test(s3.serverName ?? "");
  const origin = `${isSecure ? "https" : "http"}://${endpoint}`;
  return {
    endpoint,
    insecure: !isSecure,
    bucket,
    prefix,
    credentials: { access_key: key?.accessKeyId ?? "", has_secret: !!key, source: s3.keys.source },
    ...(isMinio && { hint: minioHint }),
    checks: [...checks, ...(await serviceWarning({ origin, bucket, isMinio }))],
    ...(needsPolicy && { recommended_policy: iamPolicy(s3, checks) }),
  };
}

/** The checks of any blob store. `exists` and `lists` name the first two. */
export async function objectChecks(
  { requests, stored, leaseMs, signal }: LogCheckContext,
  [exists, lists]: readonly [string, string],
  more: readonly NamedCheck[],
): Promise<StoreCheck[]> {
  const probe = new StoreProbe(requests, { signal });
  const name = probe.newName();
  const body = Buffer.from(name);
  const sinceUpMs = requests.clock.upMs();
  const leftovers: string[] = [];
  let isUnreached = false;
  const checkAccess = async (): Promise<undefined> => {
    await checkReachable({ requests }, signal).catch((error: unknown) => {
      // A right that is missing says nothing about the other rights.
      isUnreached = !/ needs s3:|has the rights/.test(messageOf(error));
      if (!(error instanceof StoreFailure) || error.kind !== "unavailable") throw error;
      throw new StoreUnfitError(
        error.message,
        "check host and port, and that the service is running",
      );
    });
  };
  const list = async (): Promise<undefined> => {
    for await (const { at, blobs } of requests.pages(probePrefix, { signal })) {
      const old = blobs.filter(({ written }) => at - written > leftoverMs);
      // Deeper names belong to a store whose prefix lies below this one's probes.
      const isProbe = (name: string): boolean => !name.includes("/", probePrefix.length);
      leftovers.push(...old.map((blob) => blob.name).filter(isProbe));
    }
  };
  const get = async (): Promise<undefined> => {
    const blob = await probe.read(name, sinceUpMs);
    if (blob?.bytes.equals(body)) return;
    const text = `an object that was just written ${blob ? "came back changed" : "was not found"}`;
    throw new StoreUnfitError(
      text,
      "reach the service directly, without a cache or a replica between",
    );
  };
  // Without the signal, because the probes must be removed after an interruption too.
  const remove = async (): Promise<string | undefined> => {
    await probe.remove(leftovers);
    return leftovers.length > 0 ? `also ${leftovers.length} left by earlier checks` : undefined;
  };
  const needPut = ["GetObject", "ConditionalPut", "ClockSkew"];
  return runChecks(
    [
      [exists, checkAccess],
      [lists, list],
      ["PutObject", () => requests.ensure(name, body, signal).then(() => undefined)],
      ["GetObject", get],
      ["ConditionalPut", () => probe.createOnce()],
      ["ClockSkew", async () => probe.clockSkew(leaseMs)],
      ...more,
      ["StoredData", () => stored.check(signal)],
      ["DeleteObjects", remove],
    ],
    (check, failed) => (failed === "PutObject" ? needPut.includes(check) : isUnreached),
  );
}

/** Rules that cannot be read are only a warning: lockd itself never needs that right. */
async function lifecycleRules(
  s3: S3Blobs,
  { signal }: LogCheckContext,
): Promise<CheckWarning | undefined> {
  let rules: string[];
  try {
    rules = await s3.expiringRules(logFolders, signal);
  } catch (error) {
    const fix = "make sure yourself that no rule deletes or archives objects of the store";
    return {
      warning: `they cannot be read, so versioning was not checked either: ${messageOf(error)}`,
      fix,
    };
  }
  if (rules.length > 0) {
    throw new StoreUnfitError(
      `objects of the store are deleted or archived by age, which destroys it: ${rules.join(", ")}`,
      "remove that rule, or limit it to another prefix; lockd deletes what it no longer needs",
    );
  }
  const fix = "add a lifecycle rule with NoncurrentVersionExpiration and ExpiredObjectDeleteMarker";
  try {
    const retained = await s3.keepsOldVersions(logFolders, signal);
    const what =
      retained === "markers" ? "a marker for all that lockd deletes" : "all that lockd deletes";
    return retained && { warning: `the bucket has versioning, and keeps for ever ${what}`, fix };
  } catch (error) {
    return {
      warning: `versioning cannot be read: ${messageOf(error)}`,
      fix: `if it is on, ${fix}`,
    };
  }
}

/** A refusal may show that the bucket encrypts with KMS by default. */
function iamPolicy({ location }: S3Blobs, checks: readonly StoreCheck[]): object {
  const { bucket, prefix, region = "", encryption } = location;
  const partition = /^(cn|us-gov|eusc)-/.exec(region)?.[1];
  const arn = `arn:${partition ? `aws-${partition}` : "aws"}`;
  const allow = (Resource: string, Action: string[]) => ({ Effect: "Allow", Action, Resource });
  const reads = ["s3:GetBucketLocation", "s3:GetBucketVersioning", "s3:GetLifecycleConfiguration"];
  const Statement = [
    allow(`${arn}:s3:::${bucket}`, ["s3:ListBucket", ...reads]),
    allow(`${arn}:s3:::${bucket}/${prefix}*`, ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]),
  ];
  const { ServerSideEncryption: mode, SSEKMSKeyId: key = "alias/" } = encryption;
  if (mode?.includes("kms") || checks.some(({ error }) => /\bkms[:.]/i.test(error ?? ""))) {
    // A policy cannot name a key by its alias.
    const id = key.includes("alias/") ? "*" : key;
    const resource = id.startsWith("arn:") ? id : `${arn}:kms:${region}:*:key/${id}`;
    Statement.push(allow(resource, ["kms:GenerateDataKey", "kms:Decrypt"]));
  }
  return { Version: "2012-10-17", Statement };
}

const twice = "so two machines can hold one lease";

/**
 * Services that pass every probe from one machine, and can still grant a lease twice. The patterns
 * are matched against `hostname/bucket`.
 */
const unsafeServices: readonly (readonly [RegExp, warning: string, fix: string])[] = [
  [
    /^([^/]*\.)?(tigris\.dev|tigrisfiles\.io|t3\.storage(api)?\.dev)\//,
    `Tigris keeps conditions only per region in Global and Dual-region buckets, ${twice}`,
    "make sure that the bucket's location is Single-region or Multi-region",
  ],
  [
    /\.s3-global\.amazonaws\.com\/|\.mrap$/,
    `a multi-region access point sends each machine to its nearest bucket, ${twice}`,
    "name one bucket in one region",
  ],
  [
    /^\w+-secondary\.(z\d+\.|privatelink\.)?(blob|dfs)\./,
    "this is the secondary region of an Azure account: it lags behind, and takes no writes",
    "use the account's primary endpoint",
  ],
];

interface ServiceInfo {
  /** The endpoint as a URL. */
  readonly origin: string;
  readonly bucket: string;
  readonly isMinio?: boolean | undefined;
}

/** The check `Service`, which is only there to warn. */
export async function serviceWarning({
  origin,
  bucket,
  isMinio,
}: ServiceInfo): Promise<StoreCheck[]> {
  const check = { name: "Service", ok: true };
  const named = unsafeServices.find(([pattern]) => pattern.test(`${hostnameOf(origin)}/${bucket}`));
  if (named !== undefined) return [{ ...check, warning: named[1], fix: named[2] }];
  if (!isMinio) return [];
  // This needs no rights. Only a single drive has a quorum of 1; without a response, lockd warns.
  const options = { redirect: "manual", signal: AbortSignal.timeout(2_000) } as const;
  const health = await fetch(`${origin}/minio/health/cluster`, options).catch(() => undefined);
  if (health?.headers.get("x-minio-write-quorum") === "1") return [];
  const warning =
    "on several drives or nodes, a MinIO built before 2025-10-22 ignores the condition of a " +
    `write when it lacks a read quorum, ${twice}; lockd cannot see the version`;
  return [{ ...check, warning, fix: "run a build with github.com/minio/minio/pull/21653" }];
}
