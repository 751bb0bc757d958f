/** Fills a store with every kind of record in every state. A new kind or state belongs here. */
import type { Lockd } from "../../../src/api/lockd.ts";
import type { Delivery, DequeueRequest, EnqueueRequest } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { awkwardNames as namesByKind } from "../../support/awkward-names.ts";

const parts = Object.values(namesByKind).map((name) => name("default", 8));

/** Every place that takes a free name gets these. Each joins several, to keep the runs few. */
const awkwardNames = [0, 1, 2].map((nth) => parts.filter((_, at) => at % 3 === nth).join(" "));

/** The longest time that a request can name. */
const forever = Number.MAX_SAFE_INTEGER;

/** A time in seconds that no `Date` can hold. */
const beyondDates = 8.7e12;

/** Longer than any test, and within the default limit of a TTL. */
const long = 1_790;

/** What lasts so many seconds has expired when the records are read. */
export const short = 200;

export interface Records {
  readonly namespaces: readonly string[];
  readonly keys: { namespace: string; key: string }[];
  readonly attachments: { namespace: string; key: string; name: string }[];
  readonly queues: string[];
  readonly messages: { queue: string; messageId: string }[];
  readonly letters: { queue: string; messageId: string }[];
  /** Jobs with an outcome. */
  readonly finished: { queue: string; messageId: string }[];
  readonly transactions: string[];
}

/** `pass` moves the engine's clock on by so many seconds. */
export async function fillWithEveryRecord(
  lockd: Engine,
  pass: (seconds: number) => void,
): Promise<Records> {
  const records: Records = {
    namespaces: ["default", "exact", "retained"],
    keys: [],
    attachments: [],
    queues: [],
    messages: [],
    letters: [],
    transactions: [],
    finished: [],
  };
  const filler = new Filler(lockd, records);
  await filler.deletedKeys(async () => {
    pass(short);
    await lockd.sweep({ opsMax: 100, signal: undefined });
  });
  await filler.keys();
  await filler.messages();
  await filler.deadLetters();
  await filler.transactions();
  await filler.schedules();
  return records;
}

class Filler {
  readonly #lockd: Lockd;
  readonly #records: Records;

  constructor(lockd: Lockd, records: Records) {
    this.#lockd = lockd;
    this.#records = records;
  }

  /** Leaves a namespace's floors, and keys that have started above them. */
  async deletedKeys(sweepLater: () => Promise<void>): Promise<void> {
    const lockd = this.#lockd;
    const namespace = "retained";
    await lockd.queries.setNamespaceConfig({ namespace, retentionSeconds: short / 2 });
    const deleted = await this.#saved("deleted", { namespace });
    await lockd.remove(deleted);
    await lockd.release(deleted);
    await sweepLater();
    this.#records.keys.pop();
    await lockd.release(await this.#saved("above-floors", { namespace }));
    await this.#saved("staged-above-floors", { namespace });
  }

  async keys(): Promise<void> {
    const lockd = this.#lockd;
    await lockd.queries.setNamespaceConfig({ namespace: "exact", keys: "exact" });
    await lockd.queries.setNamespaceConfig({
      namespace: "exact",
      query: { preferredEngine: "scan" },
    });
    await lockd.release(await this.#acquire("stateless"));
    await this.#acquire("held");
    await this.#acquire("expired", { ttlSeconds: short });
    await this.#saved("expired-staged", { ttlSeconds: short });
    const large = await this.#saved("large", {}, { text: "x".repeat(100_000) });
    const hidden = await this.#saved("hidden");
    await lockd.updateMetadata({ ...hidden, queryHidden: true });
    for (const lease of [large, hidden, await this.#saved("removed")]) await lockd.release(lease);
    const removed = await this.#acquire("removed");
    await lockd.remove(removed);
    await lockd.release(removed);
    await lockd.attachments.attach({ ...(await this.#saved("staged")), name: "new" }, Buffer.of(1));
    for (const [at, name] of [...awkwardNames, "K".repeat(512)].entries()) {
      const namespace = at % 2 === 0 ? "exact" : "default";
      const lease = await this.#saved(`${name.length < 512 ? "a" : ""}${name}`, { namespace });
      const file = awkwardNames[at] ?? "empty";
      await lockd.attachments.attach(
        { ...lease, name: file },
        Buffer.alloc((3 - at) * 40_000, "x"),
      );
      await lockd.release(lease);
      this.#records.attachments.push({ namespace, key: lease.key, name: file });
      await this.#acquire(lease.key, { namespace, owner: file });
    }
  }

  async messages(): Promise<void> {
    const { queues } = this.#lockd;
    await this.#put("mixed");
    await this.#take("mixed", { owner: awkwardNames[0] });
    await this.#put("mixed");
    await this.#take("mixed", { withState: true });
    await this.#put("mixed");
    await this.#nack(await this.#take("mixed"), { message: awkwardNames.join("\n") }, long);
    await this.#put("mixed");
    await this.#take("mixed", { visibilityTimeoutSeconds: short });
    await this.#put("mixed", { delaySeconds: long, priority: -3, dedupeKey: awkwardNames[1] });
    await this.#put("mixed", { delaySeconds: forever, ttlSeconds: forever });
    await this.#put("mixed", { attributes: { [awkwardNames.join()]: [null] } }, Buffer.of(0, 255));
    await this.#put("mixed", {}, Buffer.alloc(300_000, "x"));
    await queues.enqueue({ queue: "mixed", ttlSeconds: short }, Buffer.of());
    await this.#put("mixed", { delaySeconds: long, unique: awkwardNames[1] });
    await this.#put("endless", { delaySeconds: forever });

    for (const group of awkwardNames) await this.#put("grouped", { group });
    const [group] = awkwardNames;
    const { messageId } = await queues.enqueue({ queue: "grouped", group }, Buffer.of());
    await this.#put("grouped", { group });
    await this.#take("grouped");
    await queues.configure({ queue: "grouped", keepSeconds: 365 * 86_400 });
    await queues.cancel({ queue: "grouped", messageId });
    await queues.configure({ queue: "kept", keepSeconds: 365 * 86_400 });
    await queues.enqueue({ queue: "kept" }, Buffer.of());
    const done = await this.#take("kept");
    await queues.ack({ ...done, result: awkwardNames });
    this.#records.finished.push({ queue: "grouped", messageId }, done);

    const messages = [{ payload: Buffer.from("x") }];
    await queues.enqueueMany({ queue: "limited", messages, idempotencyKey: "key" });
    await this.#put("limited");
    await queues.configure({ queue: "limited", rate: "1/9999d" });
    await this.#take("limited");
    await this.#put("paused");
    for (const queue of ["paused", "paused-empty"]) await queues.configure({ queue, paused: true });
    this.#records.queues.push("paused-empty");
  }

  async deadLetters(): Promise<void> {
    const queue = "dead";
    this.#records.queues.push(queue);
    for (const lastError of [undefined, awkwardNames.join("\n"), { deep: [{ at: null }] }]) {
      const payload = Buffer.alloc(lastError === undefined ? 20_000 : 1, 255);
      const { messageId } = await this.#lockd.queues.enqueue({ queue, maxAttempts: 1 }, payload);
      await this.#nack(await this.#take(queue), lastError);
      this.#records.letters.push({ queue, messageId });
    }
  }

  async transactions(): Promise<void> {
    const { transactions, queues } = this.#lockd;
    const decisions = {
      pending: { state: "pending" },
      endless: { state: "pending", expiresAtUnix: beyondDates },
      prepared: { state: "pending", decider: "postgres:1:shop" },
      committed: { state: "commit" },
      undone: { state: "rollback" },
    };
    for (const [at, [name, decision]] of Object.entries(decisions).entries()) {
      const txnId = `000000000000000000${at}0`;
      this.#records.transactions.push(txnId);
      await this.#saved(`${name} ${awkwardNames[0]}`, { txnId });
      if (name === "committed") await queues.enqueue({ queue: name }, Buffer.of());
      else await this.#put(name);
      await this.#take(name, { txnId, withState: true });
      await queues.enqueue({ queue: name, txnId }, Buffer.from("staged"));
      await transactions.decide({ txnId, txnLocal: true, ...decision });
    }
    const txnId = "00000000000000000090";
    this.#records.transactions.push(txnId);
    await this.#saved("overdue", { txnId, ttlSeconds: short });
    // A read of its key would end the transaction.
    this.#records.keys.pop();
  }

  async schedules(): Promise<void> {
    const { schedules } = this.#lockd;
    const common = { queue: "scheduled", payload: awkwardNames.join() };
    await schedules.add({ ...common, name: "leap", cron: "0 0 29 2 *", timeZone: "Asia/Tokyo" });
    await schedules.add({ ...common, name: "yearly", cron: "@yearly" });
    this.#records.queues.push("scheduled");
  }

  async #acquire(name: string, more: object = {}) {
    const request = { key: name, owner: "tester", ttlSeconds: long, blockSeconds: -1, ...more };
    const { namespace, key, leaseId, fencingToken, txnId } = await this.#lockd.acquire(request);
    const { keys } = this.#records;
    if (!keys.some((one) => one.key === key)) keys.push({ namespace, key });
    return { namespace, key, leaseId, fencingToken, txnId };
  }

  async #saved(key: string, more: object = {}, state: object = { names: awkwardNames }) {
    const lease = await this.#acquire(key, more);
    await this.#lockd.update(lease, Buffer.from(JSON.stringify(state)));
    return lease;
  }

  async #put(queue: string, more: EnqueueRequest = {}, payload = Buffer.from("{}")) {
    const { messageId } = await this.#lockd.queues.enqueue({ queue, ...more }, payload);
    const { queues, messages } = this.#records;
    if (!queues.includes(queue)) queues.push(queue);
    messages.push({ queue, messageId });
  }

  async #take(queue: string, more: DequeueRequest = {}): Promise<Delivery> {
    const request = { queue, owner: "tester", waitSeconds: -1, visibilityTimeoutSeconds: long };
    const [delivery] = await this.#lockd.queues.dequeue({ ...request, ...more });
    if (delivery === undefined) throw new Error(`${queue} is empty`);
    if (!(delivery.payload instanceof Uint8Array)) await delivery.payload.close();
    return delivery;
  }

  async #nack(delivery: Delivery, lastError: unknown, delaySeconds = 0): Promise<void> {
    await this.#lockd.queues.nack({ ...delivery, lastError, delaySeconds });
  }
}
