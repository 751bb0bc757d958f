/** The checks of `verify store` for a shared log. They create no store and leave nothing behind. */

import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import type { PersistentStore } from "../../../../ports/persistent-store.ts";
import type { StoreCheck } from "../../../../storage/store-checks.ts";
import type { LogUrl } from "../../../../storage/store-url.ts";
import type { Blobs } from "../blobs/blobs.ts";
import { openBlobs } from "../blobs/open-blobs.ts";
import type { OpenLogOptions } from "../log/log-ports.ts";
import { openNode } from "../log/open-log.ts";
import { type LogCheckReport, StoredLog } from "./stored-log.ts";

/** The time limit. Its last quarter is reserved for deleting the probes. */
const wholeMsMax = 20_000;
const checksShare = 0.75;

/** Few retries: a check should report a failure, not wait for it to pass. */
const retry = { attempts: 3, baseDelayMs: 100, maxDelayMs: 500, multiplier: 2 };

const leaseMsDefault = 10_000;

export interface LogCheckOptions {
  readonly log?: OpenLogOptions | undefined;
  /** The lease time of the servers, which has to allow for the store's clocks. */
  readonly leaseMs?: number | undefined;
  readonly msMax?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Further checks of what the log holds. `store` is read-only, and is closed by the caller. */
export type ContentChecks = (store: PersistentStore, leftMs: number) => Promise<StoreCheck[]>;

/** @throws invalid_store; the reason of `options.signal`, once the probes are removed */
export async function logChecks(
  url: LogUrl,
  options: LogCheckOptions,
  contentChecks: ContentChecks,
): Promise<LogCheckReport> {
  const { settings = {}, ports } = options.log ?? {};
  const blobs: Blobs = ports?.blobs ?? (await openBlobs(url, settings));
  // A temporary cache: the usual one could hide what the store has lost, and a large store may not
  // fit into memory.
  const cacheDirectory = path.join(tmpdir(), `lockd-verify-${randomUUID()}`);
  const log = { cacheDirectory, ports: { retry, ...ports, blobs } };
  const node = await openNode(url, { accessMode: "multi-process", log });
  const { requests } = node;
  // The first connection may take all of its time, and must leave the checks theirs.
  const {
    msMax = wholeMsMax + (blobs.connectTimeoutMs ?? 0) / checksShare,
    leaseMs = leaseMsDefault,
  } = options;
  const endsMs = requests.clock.monotonicMs() + msMax;
  const text = `${blobs.label} did not respond in time`;
  const limited = (delayMs: number) => requests.deadline(delayMs, text, options.signal);
  const first = limited(msMax * checksShare);
  const whole = limited(msMax);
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
    const store = stored.store(whole.signal);
    const more = store ? await contentChecks(store, leftMs).finally(() => store.close()) : [];
    options.signal?.throwIfAborted();
    return { ...report, ...(info && { log: info }), checks: [...report.checks, ...more] };
  } finally {
    for (const { timer } of [first, whole]) timer.cancel();
    await node.close();
    await rm(cacheDirectory, { recursive: true, force: true }).catch(() => {});
  }
}
