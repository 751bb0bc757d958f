/**
 * Deletes expired dedupe keys in the background, triggered by enqueues that add new ones. With the
 * idle sweep alone, a store that is never idle or has no server would keep every key forever.
 *
 * Key names are hashes, so their order says nothing about expiry. Instead, each new key pays for
 * checking two others, cycling through all of them. That bounds the records at about twice the
 * number still needed. A whole cycle also shows when the first key can expire; until then nothing
 * is checked.
 */

import type { EnginePorts } from "../ports/engine-ports.ts";
import { callStore, deleteUnchanged, unlessDamaged } from "../store-failure.ts";
import { dedupeCodec, dedupeKeyGraceMs, dedupeName, isForgettable } from "./groups-and-dedupe.ts";
import { dedupePrefix, type QueueId } from "./message.ts";

/** Records checked for each new key. */
const checksPerNewKey = 2;

/** Records checked when a process adds its first key. */
const firstChecks = 16;

/** Records per page read, and per delete batch. */
const keysPerPage = 128;
const deletesPerBatchMax = 64;

export class ExpiredKeys {
  readonly #ports: EnginePorts;
  /** Records that are still to be checked. */
  #owed = 0;
  /** Where the next page starts; undefined: at the first key. */
  #cursor: string | undefined;
  /** The earliest end of a window that this cycle has seen; the first cycle is not a whole one. */
  #earliestMs = Number.NEGATIVE_INFINITY;
  /** The earliest end of a window among the keys of the last cycle and those added since. */
  #noneEndsBeforeMs = Number.NEGATIVE_INFINITY;
  #hasScanned = false;
  #scanning: Promise<void> | undefined;
  #isStopped = false;

  constructor(ports: EnginePorts) {
    this.#ports = ports;
  }

  /** Called for each new key; occasionally starts a background scan. */
  entered(target: QueueId, untilMs: number): void {
    this.#earliestMs = Math.min(this.#earliestMs, untilMs);
    this.#noneEndsBeforeMs = Math.min(this.#noneEndsBeforeMs, untilMs);
    if (this.#ports.clock.wallMs() < this.#noneEndsBeforeMs + dedupeKeyGraceMs) return;
    this.#owed += checksPerNewKey;
    if (!this.#hasScanned) {
      // Even a process that adds one key and exits checks some, starting at a random name.
      this.#owed = Math.max(this.#owed, firstChecks);
      this.#cursor = dedupeName(target, this.#ports.random.uuid());
    } else if (this.#owed < keysPerPage) return;
    if (this.#scanning !== undefined || this.#isStopped) return;
    this.#hasScanned = true;
    this.#scanning = this.#scan()
      .catch((error: unknown) => {
        // Reset, so that a failing store is not scanned again on every enqueue.
        this.#owed = 0;
        const fields = { error: String(error) };
        this.#ports.telemetry.warn("queue.dispatcher.core", "queue.dedupe_keys.failed", fields);
      })
      .finally(() => {
        this.#scanning = undefined;
      });
  }

  /** Starts no further page, and waits for the deletions of the current one. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#scanning;
  }

  async #scan(): Promise<void> {
    const { store, clock } = this.#ports;
    while (this.#owed > 0 && !this.#isStopped) {
      const options = { after: this.#cursor, limit: Math.min(this.#owed, keysPerPage) };
      const { objects, more } = await callStore(() => store.scan(dedupePrefix, options));
      const nowMs = clock.wallMs();
      const expired = objects.filter(({ name, bytes }) => {
        // Damaged records are skipped; the idle sweep reports them.
        const read = unlessDamaged(() => dedupeCodec.decode(name, bytes).value);
        if (!("value" in read)) return false;
        this.#earliestMs = Math.min(this.#earliestMs, read.value.untilMs);
        return isForgettable(read.value, nowMs);
      });
      // If a key was renewed meanwhile, its whole batch fails and waits for the next cycle.
      for (let at = 0; at < expired.length; at += deletesPerBatchMax) {
        await deleteUnchanged(store, expired.slice(at, at + deletesPerBatchMax));
      }
      // One page held all keys, so there is nothing more to check.
      const areAll = this.#cursor === undefined && !more;
      this.#owed = areAll ? 0 : this.#owed - objects.length;
      // Wrap around after the last key.
      this.#cursor = more ? objects.at(-1)?.name : undefined;
      if (more) continue;
      this.#noneEndsBeforeMs = this.#earliestMs;
      this.#earliestMs = Number.POSITIVE_INFINITY;
    }
  }
}
