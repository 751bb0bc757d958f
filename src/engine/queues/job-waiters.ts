/** The calls that wait for a job to finish, by message id, so that a write wakes only its own. */
export class JobWaiters {
  readonly #byId = new Map<string, Set<() => void>>();

  /** @returns the function that removes it */
  add(messageId: string, wake: () => void): () => void {
    const waiters = this.#byId.get(messageId) ?? new Set();
    this.#byId.set(messageId, waiters.add(wake));
    return () => {
      waiters.delete(wake);
      if (waiters.size === 0) this.#byId.delete(messageId);
    };
  }

  wake(messageId: string): void {
    if (this.#byId.size > 0) for (const wake of this.#byId.get(messageId) ?? []) wake();
  }

  wakeAll(): void {
    for (const messageId of this.#byId.keys()) this.wake(messageId);
  }
}
