/**
 * Which tests `npm test` runs (the fast tier), which `npm run test:full`, and which the rotation.
 * Every file is in exactly one. The conformance set-ups name theirs in `conformance/set-ups.ts`.
 */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";

export type Tier = "fast" | "full";

const root = path.join(import.meta.dirname, "..");

/** The end-to-end files of the fast tier. */
export const endToEndCore = [
  "test/e2e/auth.test.ts",
  "test/e2e/command-transport.test.ts",
  "test/e2e/index.test.ts",
  "test/e2e/serve-tls.test.ts",
];

/** Files that start no program, but take more than about two seconds or mostly wait. */
export const slowFiles = [
  "test/cli/auth/revoke.test.ts",
  "test/client/transports/bursts.test.ts",
  "test/docs/openapi-required.test.ts",
  "test/security/planted-secrets.test.ts",
  "test/server/audit-log.test.ts",
  "test/features/islands/server/enrolment/client-renewal.test.ts",
  "test/features/islands/server/enrolment/expired-island.test.ts",
  "test/features/islands/server/enrolment/revoked-clients.test.ts",
  "test/features/telemetry/server/metrics.test.ts",
  "test/features/telemetry/server/otel-variables.test.ts",
  "test/server/retention-rights.test.ts",
  "test/tui/failures.test.ts",
  "test/tui/filters.test.ts",
  "test/tui/incident.test.ts",
  "test/cli/connection/retries.test.ts",
  "test/features/diagnostics/cli/doctor/credentials.test.ts",
  "test/features/encryption/cli/encryption-findings.test.ts",
  "test/cli/readers/readers.test.ts",
  "test/cli/serve/bootstrap.test.ts",
  "test/features/islands/cli/tc/init.test.ts",
  "test/client/leases/modify.test.ts",
  "test/embedded/inline-sweep.test.ts",
  "test/conformance/awkward-names.test.ts",
  "test/conformance/other-set-ups.test.ts",
  "test/conformance/stores.test.ts",
  "test/conformance/http/raw-http.test.ts",
  "test/docs/json-forms.test.ts",
  "test/model/model.test.ts",
  "test/docs/programs.test.ts",
  "test/docs/quickstart.test.ts",
  "test/engine/keys/attachments/algebra.test.ts",
  "test/engine/keys/attachments/limits.test.ts",
  "test/features/islands/engine/consensus/leaving.test.ts",
  "test/features/islands/engine/membership/churn.test.ts",
  "test/engine/queues/long-queues.test.ts",
  "test/storage/written-names.test.ts",
  "test/engine/transactions/crash.test.ts",
  "test/engine/transactions/large.test.ts",
  "test/client/transports/http/node-library.test.ts",
  "test/features/query/laws/laws.test.ts",
  "test/features/query/storage/engine-commits.test.ts",
  "test/features/query/storage/index-equals-scan.test.ts",
  "test/features/query/storage/limits.test.ts",
  "test/features/query/storage/log-index.test.ts",
  "test/features/query/storage/memory-index.test.ts",
  "test/features/query/storage/narrowing.test.ts",
  "test/features/query/storage/encrypted-index.test.ts",
  "test/features/shared-log/embedded/shared-log.test.ts",
  "test/embedded/streams-follow.test.ts",
  "test/features/watch/embedded/watch-chaos.test.ts",
  "test/features/query/lql/mutation/apply.test.ts",
  "test/platform/json/scan-json.test.ts",
  "test/features/query/lql/selector-fuzz.test.ts",
  "test/features/query/lql/selector-properties.test.ts",
  "test/features/query/lql/streamed-match.test.ts",
  "test/client/bundle.test.ts",
  "test/scripts/ci-install.test.ts",
  "test/server/attachments.test.ts",
  "test/server/broken-connections.test.ts",
  "test/server/compressed-bodies.test.ts",
  "test/features/islands/server/enrolment/enrolment.test.ts",
  "test/features/islands/server/enrolment/interrupted.test.ts",
  "test/features/islands/server/enrolment/renewal.test.ts",
  "test/server/failover.test.ts",
  "test/features/shared-log/server/forwarding.test.ts",
  "test/server/fuzz/parsers.test.ts",
  "test/server/http2/conformance.test.ts",
  "test/server/http2/streams.test.ts",
  "test/features/islands/server/islands.test.ts",
  "test/server/queue-old-clients.test.ts",
  "test/server/refusals.test.ts",
  "test/server/request-limits.test.ts",
  "test/server/uploads/leftovers.test.ts",
  "test/features/shared-log/storage/blobs/azure-busy.test.ts",
  "test/features/shared-log/storage/blobs/azure-secrets.test.ts",
  "test/storage/beside-owner.test.ts",
  "test/storage/disk/journal/changes.test.ts",
  "test/storage/disk/journal/crash.test.ts",
  "test/storage/disk/journal/faults.test.ts",
  "test/storage/disk/store-directory.test.ts",
  "test/features/encryption/storage/on-a-log.test.ts",
  "test/features/encryption/storage/reencryption.test.ts",
  "test/features/shared-log/storage/log/cache-equals-memory.test.ts",
  "test/features/shared-log/storage/log/cache.test.ts",
  "test/features/shared-log/storage/log/costs.test.ts",
  "test/tui/components.test.tsx",
  "test/tui/view/screen.test.ts",
  "test/tui/view/text.test.ts",
];

/**
 * The files that are too long for every run of CI. Each group is one step of the rotation, with its
 * minutes on two cores; its files run side by side.
 */
export const rotatedGroups = [
  { files: ["test/e2e/queue-purge-million.test.ts"], minutes: 2 },
  { files: ["test/e2e/retention-million.test.ts"], minutes: 3 },
  {
    files: [
      "test/conformance/databases/postgres-long.test.ts",
      "test/e2e/postgres-failures.test.ts",
      "test/features/sql/client/postgres-drivers.test.ts",
    ],
    minutes: 5,
  },
  {
    files: [
      "test/deploy/kubernetes.test.ts",
      "test/conformance/shared-log/azurite-sas-set-ups.test.ts",
      "test/conformance/shared-log/minio-aws-set-ups.test.ts",
    ],
    minutes: 4,
  },
  { files: ["test/e2e/island-certificates.test.ts", "test/docs/backup.test.ts"], minutes: 3 },
  { files: ["test/e2e/island-changes.test.ts", "test/docs/quickstart-remote.test.ts"], minutes: 3 },
  {
    files: [
      "test/e2e/postgres-cuts.test.ts",
      "test/e2e/postgres-waking.test.ts",
      "test/e2e/vanished-programs.test.ts",
    ],
    minutes: 4,
  },
  { files: ["test/docs/bundlers.test.ts"], minutes: 3 },
  { files: ["test/runtimes/runtimes.test.ts"], minutes: 1 },
];

export const rotatedFiles = rotatedGroups.flatMap(({ files }) => files);

const startsPrograms = /(from |import\()"node:child_process"/;

const replacesModules = [
  /\bvi\.(mock|doMock|resetModules)\(/,
  /^import \* as (\w+) .*\bvi\.spyOn\(\1,/ms,
];

/** What changes or measures the whole process. */
const usesWholeProcess = [
  /\bprocess\.(chdir|emit|memoryUsage|on|once|umask)\(/,
  /\bprocess\.kill\(process\.pid/,
  /\bprocess\.env\S* = |emitWarning/,
  /\bpromiseHooks\b/,
  /\bsetGlobalPropagator\(/,
  /import\(".*\.test\.tsx?"\)/,
];

/** In a shared process only the first importer of a helper would get such a hook. */
const hookOnImport = /^(before|after)(Each|All)\(/m;

const sources = new Map<string, string>();

function source(file: string): string {
  const text = sources.get(file) ?? readFileSync(path.join(root, file), "utf8");
  sources.set(file, text);
  return text;
}

/** The modules in `test/` that a file imports, directly or not. */
export function helpersOf(file: string): string[] {
  const found = new Set([file]);
  for (const importer of found) {
    for (const [, name = ""] of source(importer).matchAll(/^(?:import|\}).* from "(\..*)";$/gm)) {
      const imported = path.posix.join(path.posix.dirname(importer), name);
      if (imported.startsWith("test/")) found.add(imported);
    }
  }
  return [...found].slice(1);
}

export function matches(file: string, patterns: readonly string[]): boolean {
  return patterns.some((pattern) => path.posix.matchesGlob(file, pattern));
}

export function testFiles(): string[] {
  return globSync("test/**/*.test.{ts,tsx}", { cwd: root }).sort();
}

export function startsProcesses(file: string): boolean {
  return [file, ...helpersOf(file)].some((one) => startsPrograms.test(source(one)));
}

export function tierOf(file: string): Tier | "rotation" {
  if (rotatedFiles.includes(file)) return "rotation";
  if (endToEndCore.includes(file)) return "fast";
  if (/^test\/(e2e|sim)\//.test(file) || slowFiles.includes(file)) return "full";
  return startsProcesses(file) ? "full" : "fast";
}

/** Node.js by itself cannot load JSX, mock a module, or spy on the exports of one. */
export function needsVite(file: string): boolean {
  const text = [file, ...helpersOf(file)].map(source).join("\n");
  return file.endsWith(".tsx") || replacesModules.some((pattern) => pattern.test(text));
}

/** A shared process imports the sources once, which costs more than most files' tests do. */
export function canShareProcess(file: string): boolean {
  // A service, such as PostgreSQL, belongs to the process of one file.
  if (tierOf(file) === "rotation" || startsProcesses(file) || needsVite(file)) return false;
  const helpers = helpersOf(file).map(source);
  if (helpers.some((text) => hookOnImport.test(text))) return false;
  const text = [source(file), ...helpers].join("\n");
  return !usesWholeProcess.some((pattern) => pattern.test(text));
}

/**
 * A tier's part of a simulation's seeds: the first tenth is fast, the full tier goes on to a
 * third, and the rotation has the rest. No tier: all of them.
 */
export function seedRange(
  tier: Tier | "rotation" | undefined,
  { first, count }: { readonly first: number; readonly count: number },
): { first: number; count: number } {
  const tenth = Math.ceil(count / 10);
  if (tier === "fast") return { first, count: tenth };
  const third = Math.ceil(count / 3);
  if (tier === "rotation") return { first: first + third, count: count - third };
  return tier === "full" ? { first: first + tenth, count: third - tenth } : { first, count };
}
