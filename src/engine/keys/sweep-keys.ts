/**
 * Sweeps keys: clears expired leases on keys that nobody touches, deletes the records whose
 * retention has ended, and deletes state and attachment objects that no record references, left by
 * a crash between writing a body and its record.
 *
 * A body that was just written, and whose record is still to come, must survive. So an object is
 * deleted only after being unreferenced for longer than the longest lease: by then its writer can
 * no longer hold a lease under which to reference it.
 */
import { isQueueStateKey } from "../../api/names.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { Meter } from "../../ports/metrics.ts";
import type { Store } from "../../ports/store.ts";
import { callStore } from "../store-failure.ts";
import type { Orphans } from "../sweep/orphans.ts";
import type { PageMemory, SweepPhase } from "../sweep/sweeper.ts";
import {
  type KeyRecord,
  keyOfRecordName,
  recordName,
  recordPrefix,
  referencedObjects,
  stateObjectPrefix,
} from "./key-record.ts";
import { InDoubt } from "./key-repository.ts";
import { KeyRetention, type RetentionDependencies } from "./key-retention.ts";
import { cleanedIfExpired, type TtlLimits } from "./leases/lease-rules.ts";
import { decodeRecord } from "./record-codec.ts";
import { keep, write } from "./transition.ts";

type KeySweepDependencies = Pick<EnginePorts, "store"> &
  Pick<TtlLimits, "maxTtlMs"> &
  RetentionDependencies;

/** Milliseconds an object must be seen unreferenced before the sweeper may delete it, at least. */
export const orphanAgeMsMin = 10 * 60_000;

/** Milliseconds on top of the longest lease before an unreferenced object counts as an orphan. */
export const sweepSafetyMarginMs = 5 * 60_000;

/** `alsoRecord` is called with the name of every key record, to sweep what depends on it. */
export function keyPhases(
  deps: KeySweepDependencies,
  meter: Meter,
  orphans: Orphans,
  alsoRecord: (name: string) => Promise<void>,
): readonly SweepPhase[] {
  const { store, maxTtlMs, keys } = deps;
  const retention = new KeyRetention(deps);
  const orphanAgeMs = Math.max(orphanAgeMsMin, maxTtlMs + sweepSafetyMarginMs);

  /** True when an expired lease was cleared. */
  async function clear(record: KeyRecord, name: string): Promise<boolean> {
    if (cleanedIfExpired(record, keys.nowMs()) === undefined) return false;
    return keys
      .transact(name, (current, nowMs) => {
        const cleaned = cleanedIfExpired(current, nowMs);
        return cleaned === undefined ? keep(false) : write(cleaned.record, true, cleaned.garbage);
      })
      .catch((error: unknown) => {
        // The outcome of its transaction is unknown: leave it for the next run.
        if (error instanceof InDoubt) return false;
        throw error;
      });
  }

  return [
    {
      prefix: recordPrefix,
      async record({ name, bytes }, run, mode) {
        const { record } = decodeRecord(name, bytes);
        if (await retention.collect(name, record)) return;
        if (await clear(record, name)) {
          run.expiredCleared += 1;
          const kind = isQueueStateKey(keyOfRecordName(name)) ? "queue_state" : "lock";
          meter.count("sweep.lease.cleared", [mode, kind]);
        }
        await alsoRecord(name);
      },
      async endPage(run) {
        const count = await retention.deleteCollected();
        run.orphansDeleted += count;
        if (count > 0) meter.count("sweep.keys.deleted", [], count);
      },
    },
    {
      prefix: stateObjectPrefix,
      async body(name, run, page) {
        if (await isReferenced(store, name, page)) return orphans.forget(name);
        if (!orphans.isOld(name, orphanAgeMs)) return;
        // The page's cached record may be stale: read it again before deleting.
        if (await isReferenced(store, name, new Map())) return;
        await callStore(() => store.deleteStream(name));
        orphans.forget(name);
        run.orphansDeleted += 1;
        meter.count("txn.staging.orphans", []);
        // An object's name does not show whether it was a state or an attachment.
        meter.count("staging.orphans", ["object"]);
      },
    },
  ];
}

/**
 * One page may list a thousand payloads of a key, so its record is read once per page. The read
 * bypasses the cache, so that a sweep evicts nothing.
 */
async function isReferenced(store: Store, name: string, page: PageMemory): Promise<boolean> {
  // b/<namespace>/<key...>/<id>
  const [, namespace, ...rest] = name.split("/");
  const key = rest.slice(0, -1).join("/");
  if (namespace === undefined || key === "") return false;
  const owner = recordName(namespace, key);
  const known = page.get(owner);
  if (known !== undefined) return known.has(name);
  const stored = await callStore(() => store.get(owner));
  const objects =
    stored === undefined ? [] : referencedObjects(decodeRecord(owner, stored.bytes).record);
  page.set(owner, new Set(objects));
  return objects.includes(name);
}
