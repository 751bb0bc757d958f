/**
 * The store's errors that keep a queue's messages from its consumers. A message that could not be
 * delivered is held back for a moment, and the queue must not look empty for that.
 */
import { LockdError } from "../../api/errors.ts";
import { storeFailureIn } from "../../ports/store.ts";

/** Damage concerns one message, which is hidden so that the others can be delivered. */
function isOfStore(error: unknown): boolean {
  const code = error instanceof LockdError ? error.code : "";
  return code === "node_passive" || (code.startsWith("store_") && code !== "store_corrupt");
}

export class StoreErrors {
  /** Why the last scan in the background failed, until a scan succeeds. */
  ofScan: unknown;
  /** By message, until its next attempt is due. */
  readonly #ofDeliveries = new Map<string, { readonly error: unknown; readonly untilMs: number }>();

  /** True if a scan's error is the second in a row, or one that the next scan would repeat. */
  isLasting(error: unknown): boolean {
    return this.ofScan !== undefined || storeFailureIn(error)?.kind === "replaced";
  }

  deliveryFailed(messageId: string, error: unknown, nowMs: number, retryMs: number): void {
    for (const [id, { untilMs }] of this.#ofDeliveries) {
      if (untilMs < nowMs) this.#ofDeliveries.delete(id);
    }
    if (isOfStore(error)) this.#ofDeliveries.set(messageId, { error, untilMs: nowMs + retryMs });
  }

  retrying(messageId: string): void {
    this.#ofDeliveries.delete(messageId);
  }

  /** For a consumer that has got nothing. @throws the error that may be the reason */
  refuseEmpty(nowMs: number): void {
    if (this.ofScan !== undefined) throw this.ofScan;
    for (const { error, untilMs } of this.#ofDeliveries.values()) if (untilMs >= nowMs) throw error;
  }
}
