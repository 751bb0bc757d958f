/** Services that pass every probe from one machine, and can still grant a lease twice. */
import type { StoreCheck } from "../run-checks.ts";
import { hostnameOf } from "../store-url.ts";

const twice = "so two machines can hold one lease";

/** The patterns are matched against `hostname/bucket`. */
const byName: readonly (readonly [RegExp, warning: string, fix: string])[] = [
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

interface Service {
  /** The endpoint as a URL. */
  readonly origin: string;
  readonly bucket: string;
  readonly isMinio?: boolean | undefined;
}

/** The check `Service`, which is only there to warn. */
export async function serviceWarning({ origin, bucket, isMinio }: Service): Promise<StoreCheck[]> {
  const check = { name: "Service", ok: true };
  const named = byName.find(([pattern]) => pattern.test(`${hostnameOf(origin)}/${bucket}`));
  if (named !== undefined) return [{ ...check, warning: named[1], fix: named[2] }];
  if (!isMinio) return [];
  // This needs no rights. Only a single drive has a quorum of 1; without an answer, lockd warns.
  const options = { redirect: "manual", signal: AbortSignal.timeout(2_000) } as const;
  const health = await fetch(`${origin}/minio/health/cluster`, options).catch(() => undefined);
  if (health?.headers.get("x-minio-write-quorum") === "1") return [];
  const warning =
    "on several drives or nodes, a MinIO built before 2025-10-22 ignores the condition of a " +
    `write when it lacks a read quorum, ${twice}; lockd cannot see the version`;
  return [{ ...check, warning, fix: "run a build with github.com/minio/minio/pull/21653" }];
}
