/** The seeded bugs which the simulator must find within its usual budget. */
import { WaitQueues } from "../../src/engine/keys/leases/wait-queues.ts";
import type { Store, StoredObject, VersionTag, WriteBatch } from "../../src/ports/store.ts";
import { fileMutants } from "./file-mutants.ts";
import type { Mutant } from "./mutant.ts";
import { type Apply, withApply } from "./with-apply.ts";

function unconditional(batch: WriteBatch): WriteBatch {
  return batch.map((step) => ({ ...step, when: { kind: "any" } }));
}

/** Answers as soon as it has the bytes in memory; writes them out afterwards. */
function acknowledgingEarly(store: Store): Store {
  const memory = new Map<string, StoredObject>();
  let count = 0;
  const get: Store["get"] = async (name) => memory.get(name) ?? store.get(name);
  const apply: Apply = async (batch) => {
    const step = batch[0];
    if (step === undefined || step.kind !== "put") return store.apply(batch);
    const tag = (await get(step.name))?.tag;
    const { when } = step;
    const holds =
      when.kind === "any" || (when.kind === "absent" ? tag === undefined : when.tag === tag);
    if (!holds) return { kind: "conflict", step: 0 };
    count += 1;
    const early = `early-${count}` as VersionTag;
    memory.set(step.name, { bytes: step.bytes, tag: early });
    void store.apply(unconditional(batch)).catch(() => undefined);
    return { kind: "applied", tags: [early] };
  };
  return withApply(store, apply, get);
}

/** Loses a race and writes once more on the fresh version, without deciding again. */
function notDecidingAgain(store: Store): Store {
  return withApply(store, async (batch) => {
    const result = await store.apply(batch);
    return result.kind === "conflict" ? store.apply(unconditional(batch)) : result;
  });
}

function withoutWaking(): () => void {
  const { wake, wakeAll } = WaitQueues.prototype;
  WaitQueues.prototype.wake = () => {};
  WaitQueues.prototype.wakeAll = () => {};
  return () => {
    WaitQueues.prototype.wake = wake;
    WaitQueues.prototype.wakeAll = wakeAll;
  };
}

export const mutants: readonly Mutant[] = [
  {
    name: "acknowledge before durable",
    bug: "a write is answered when it is in memory, not when it is on disk",
    store: acknowledgingEarly,
  },
  {
    name: "expiry by the wrong clock",
    bug: "expiry is written and judged by the time since the process's origin",
    clock: (clock) => ({
      wallMs: () => clock.monotonicMs() as unknown as ReturnType<typeof clock.wallMs>,
      monotonicMs: () => clock.monotonicMs(),
      schedule: (delayMs, run) => clock.schedule(delayMs, run),
    }),
  },
  {
    name: "lost wake-up",
    bug: "waiters are not woken when a key is released",
    install: withoutWaking,
  },
  {
    name: "forgotten re-decision",
    bug: "the loser of a compare-and-swap writes the old decision on the new version",
    store: notDecidingAgain,
  },
  ...fileMutants,
];
