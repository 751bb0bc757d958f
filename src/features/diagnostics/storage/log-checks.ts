/** The checks of `verify store` for a shared log. They create no store and leave nothing behind. */

import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LogUrl } from "../../../storage/store-url.ts";
import type { Blobs } from "../../shared-log/storage/blobs/blobs.ts";
import { openBlobs } from "../../shared-log/storage/blobs/open-blobs.ts";
import { openNode } from "../../shared-log/storage/log/open-log.ts";
import { type LogCheckReport, StoredLog } from "../../shared-log/storage/log/stored-log.ts";
import { runCheck, type StoreCheck, type VerifyOptions } from "./report.ts";

/** The time limit. Its last quarter is reserved for deleting the probes. */
const wholeMsMax = 20_000;
const checksShare = 0.75;

/** Few retries: a check should report a failure, not wait for it to pass. */
const retry = { attempts: 3, baseDelayMs: 100, maxDelayMs: 500, multiplier: 2 };

const leaseMsDefault = 10_000;

/** @throws invalid_store; the reason of `options.signal`, once the probes are removed */
export async function logChecks(url: LogUrl, options: VerifyOptions): Promise<LogCheckReport> {
  const { settings = {}, ports } = options.log ?? {};
  const blobs: Blobs = ports?.blobs ?? (await openBlobs(url, settings));
  // A temporary cache: the usual one could hide what the store has lost, and a large store may not
  // fit into memory.
  const cacheDirectory = path.join(tmpdir(), `lockd-verify-${randomUUID()}`);
  const log = { cacheDirectory, ports: { retry, ...ports, blobs } };
  const node = await openNode(url, { accessMode: "shared", log });
  const { requests } = node;
  const { msMax = wholeMsMax, leaseMs = leaseMsDefault } = options;
  const endsMs = requests.clock.monotonicMs() + msMax;
  const text = `${blobs.label} did not answer in time`;
  const limited = (delayMs: number) => requests.deadline(delayMs, text, options.signal);
  const [first, whole] = [limited(msMax * checksShare), limited(msMax)];
  try {
    const stored = new StoredLog(node);
    const run = { requests, stored, leaseMs, signal: first.signal };
    const report =
      url.kind === "disk"
        ? await (await import("./shared-directory-checks.ts")).directoryChecks(url.directory, run)
        : url.kind === "postgres"
          ? await (await import("./postgres-checks.ts")).postgresChecks(url, run)
          : await (await import("./bucket-checks.ts")).bucketChecks(url, settings, run);
    options.signal?.throwIfAborted();
    const info = stored.info();
    const leftMs = endsMs - requests.clock.monotonicMs();
    const crypto = await cryptoChecks(stored, { ...options, signal: whole.signal, leftMs });
    options.signal?.throwIfAborted();
    return { ...report, ...(info && { log: info }), checks: [...report.checks, ...crypto] };
  } finally {
    for (const { timer } of [first, whole]) timer.cancel();
    await node.close();
    await rm(cacheDirectory, { recursive: true, force: true }).catch(() => {});
  }
}

/** None for a plaintext store. */
async function cryptoChecks(
  stored: StoredLog,
  options: VerifyOptions & { readonly signal: AbortSignal; readonly leftMs: number },
): Promise<StoreCheck[]> {
  const inner = stored.store(options.signal);
  if (inner?.encryptionMetadata === undefined) return [];
  const { checkCrypto } = await import("./encryption-check.ts");
  const check = () => checkCrypto(inner, options.encryption ?? {}, options.leftMs / 3);
  return [await runCheck("CryptoRoundTrip", check).finally(() => inner.close())];
}
