/** Knows what each transaction meant to write, and compares that with what stores really hold. */
import { LockdError } from "../../../src/api/errors.ts";
import type { Outcome } from "../../../src/api/islands.ts";
import { type KeyRecord, recordPrefix } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { messagePrefix } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import type { MemoryDatabase } from "../../support/memory-database.ts";
import type { Scheduler } from "../scheduler.ts";
import type { StoreTruth } from "../store-truth.ts";
import type { Violation } from "../violation.ts";

/** One run of a transaction's body. */
export interface Attempt {
  readonly mark: string;
  /** Where it writes its mark: a database's name, or a store's with " key" or " message". */
  readonly places: string[];
  readonly leases: { readonly store: string; readonly key: string; readonly leaseId: string }[];
  /** True once the body has ended without a mistake. */
  mayCommit: boolean;
  /** The message that a consumer has taken. */
  order?: string;
  heard?: Outcome | "unknown";
}

export interface Observed {
  readonly scheduler: Scheduler;
  readonly stores: Readonly<Record<string, { readonly truth: StoreTruth }>>;
  readonly databases: Readonly<Record<string, MemoryDatabase & { onRow(value: string): void }>>;
  note(text: string): void;
}

/** The names of the errors that only a bug in the code throws. */
const bugs = /^(Type|Range|Reference|Assertion)Error/;

export class Oracle {
  readonly violations: Violation[] = [];
  readonly attempts = new Map<string, Attempt>();
  readonly #simulation: Observed;

  constructor(simulation: Observed) {
    this.#simulation = simulation;
    for (const [name, database] of Object.entries(simulation.databases)) {
      database.onRow = (mark) => this.#onRow(name, mark);
    }
    for (const { truth } of Object.values(simulation.stores)) {
      truth.watch((name, object) => {
        if (object === undefined || !isIn("mails", name)) return;
        const { mark, isStaged } = messageIn(name, object.bytes);
        if (!isStaged) this.#onMessage(mark);
      });
    }
  }

  violate(property: string, key: string, text: string): void {
    this.violations.push({ property, key, text, atMs: this.#simulation.scheduler.now });
    this.#simulation.note(`VIOLATION ${property} ${key}: ${text}`);
  }

  begin(program: string, txnId: string): Attempt {
    const mark = `m${this.attempts.size + 1}`;
    const attempt = { mark, places: [], leases: [], mayCommit: false };
    this.attempts.set(mark, attempt);
    this.#simulation.note(`${program} begins ${mark} as ${txnId}`);
    return attempt;
  }

  onHeard(attempt: Attempt, heard: Attempt["heard"] = "unknown", why: unknown = ""): void {
    attempt.heard = heard;
    this.#simulation.note(`the caller of ${attempt.mark} hears ${heard}: ${why}`);
  }

  onError(error: unknown): void {
    const isMisuse = error instanceof LockdError && error.code.startsWith("invalid_");
    if (isMisuse || bugs.test(String(error))) this.crashed(error);
  }

  onWarning(event: string, error: unknown): void {
    if (event.endsWith("outcomes_differ"))
      this.violate("atomicity", "", `a program warns ${event}`);
    this.onError(error);
  }

  crashed(error: unknown): void {
    this.violate("no crash", "", String(Object(error).stack ?? error));
  }

  /** The orders that are still in their queue. */
  get ordersLeft(): number {
    const stores = Object.values(this.#simulation.stores);
    const messages = stores.flatMap(({ truth }) => truth.objects(messagePrefix));
    return messages.filter(({ name }) => isIn("orders", name)).length;
  }

  /** Call it when nothing is undecided any more. Returns the attempts that have committed. */
  audit(orders: readonly string[]): readonly Attempt[] {
    const found = Map.groupBy(this.#marks(), ([mark]) => mark);
    const committed = [...this.attempts.values()].filter(({ mark }) => found.has(mark));
    for (const { mark, places, mayCommit, heard } of this.attempts.values()) {
      const at = (found.get(mark) ?? []).map(([, place]) => place).sort();
      const text = `it is in [${at.join(", ")}]`;
      if (at.length > 0 && !mayCommit)
        this.violate("atomicity", mark, `its body failed, but ${text}`);
      else if (at.length > 0 && at.join() !== places.toSorted().join()) {
        this.violate("atomicity", mark, `it wrote to [${places.join(", ")}], but ${text}`);
      } else if (heard === (at.length > 0 ? "rollback" : "commit")) {
        this.violate("true answer", mark, `its caller heard ${heard}, but ${text}`);
      }
    }
    for (const order of orders) {
      const marks = committed.filter((one) => one.order === order).map(({ mark }) => mark);
      if (marks.length !== 1)
        this.violate("exactly once", order, `handled by [${marks.join(", ")}]`);
    }
    return committed;
  }

  #onRow(database: string, mark: string): void {
    this.#simulation.note(`${database} commits ${mark}`);
    for (const { store, key, leaseId } of this.attempts.get(mark)?.leases ?? []) {
      if (this.#keys(store).get(key)?.lease?.id === leaseId) continue;
      this.violate("fencing", mark, `${database} commits it after its lease of ${key} at ${store}`);
    }
  }

  #onMessage(mark: string): void {
    for (const place of this.attempts.get(mark)?.places ?? []) {
      if (this.#simulation.databases[place]?.table("marks").includes(mark) !== false) continue;
      this.violate(
        "row before message",
        mark,
        `its message is visible, and not its row in ${place}`,
      );
    }
  }

  #keys(store: string): Map<string, KeyRecord> {
    const objects = this.#simulation.stores[store]?.truth.objects(recordPrefix) ?? [];
    return new Map(
      objects.map(({ name, bytes }) => [name.slice(-1), decodeRecord(name, bytes).record]),
    );
  }

  *#marks(): Generator<[mark: string, place: string]> {
    for (const [name, database] of Object.entries(this.#simulation.databases)) {
      for (const mark of database.table("marks")) yield [mark, name];
    }
    for (const [store, { truth }] of Object.entries(this.#simulation.stores)) {
      for (const { state } of this.#keys(store).values()) {
        const marks: string[] = JSON.parse(textOf(state?.location) ?? "[]");
        for (const mark of marks) yield [mark, `${store} key`];
      }
      for (const { name, bytes } of truth.objects(messagePrefix)) {
        const { mark, isStaged } = messageIn(name, bytes);
        if (isIn("mails", name) && !isStaged) yield [mark, `${store} message`];
      }
    }
  }
}

function isIn(queue: string, name: string): boolean {
  return name.startsWith(messagePrefix) && name.includes(`/${queue}/`);
}

function messageIn(name: string, bytes: Uint8Array): { mark: string; isStaged: boolean } {
  const { payload, staged } = decodeMessage(name, bytes).message;
  return { mark: textOf(payload.location) ?? "", isStaged: staged !== undefined };
}

/** States and payloads of this simulation are small enough to be stored in their records. */
function textOf(location: { kind: string; bytes?: Uint8Array } | undefined): string | undefined {
  return location?.bytes && Buffer.from(location.bytes).toString();
}
