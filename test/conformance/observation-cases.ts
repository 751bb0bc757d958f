/** Overview and change stream: the same on every transport and store. */
import type { ChangeEvent, ChangesRequest } from "../../src/api/observation.ts";
import { scanEventId } from "../../src/features/watch/engine/ring-stream.ts";
import {
  addressOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  refusal,
  test,
} from "./lockd-suite.ts";

/** Reads a stream in the background, so that a test can wait for what it wants to see. */
export class ChangeReader {
  readonly events: ChangeEvent[] = [];
  readonly #abort = new AbortController();
  readonly #done: Promise<void>;
  #wake = Promise.withResolvers<void>();

  constructor(fixture: LockdFixture, request: ChangesRequest) {
    this.#done = this.#read(fixture, request);
  }

  static async ready(fixture: LockdFixture, request: ChangesRequest): Promise<ChangeReader> {
    const reader = new ChangeReader(fixture, request);
    await reader.until((events) => events.some(({ kind }) => kind === "ready"));
    return reader;
  }

  async #read({ lockd }: LockdFixture, request: ChangesRequest): Promise<void> {
    const stream = await lockd.observation.changes(request, { signal: this.#abort.signal });
    for await (const event of stream) {
      this.events.push(event);
      this.#wake.resolve();
      this.#wake = Promise.withResolvers();
    }
  }

  async until(seen: (events: readonly ChangeEvent[]) => boolean): Promise<void> {
    while (!seen(this.events)) await Promise.race([this.#wake.promise, this.#failed()]);
  }

  /** Rejects when the stream ends before the test has seen what it waits for. */
  async #failed(): Promise<void> {
    await this.#done;
    throw new Error(`the stream ended after ${this.kinds.join(" ")}`);
  }

  get kinds(): string[] {
    return this.events.map(({ kind }) => kind);
  }

  async stop(): Promise<void> {
    this.#abort.abort();
    await this.#done;
  }
}

const has =
  (kind: string, count = 1) =>
  (events: readonly ChangeEvent[]): boolean =>
    events.filter((event) => event.kind === kind).length >= count;

export function overviewCases(fixture: LockdFixture): void {
  test("overview: a held key with all that is known of it", async () => {
    const lease = await fixture.acquire({ owner: "Worker-7", ttlSeconds: 600 });
    await fixture.lockd.update(addressOf(lease), json({ a: 1 }));
    const overview = await fixture.lockd.observation.overview({ filter: lease.key });
    expect(overview.leases).toHaveLength(1);
    expect(overview.leases[0]).toMatchObject({
      namespace: "default",
      key: lease.key,
      owner: "Worker-7",
      leaseId: lease.leaseId,
      txnId: lease.txnId,
      fencingToken: 1,
      expiresAtUnix: lease.expiresAtUnix,
      version: 0,
      staged: true,
    });
    const row = overview.leases[0];
    // Once something is staged, only a process that saw the grant knows the TTL.
    expect([600_000, 601_000, undefined]).toContain(row?.ttlMs);
    await fixture.lockd.keepAlive({ ...addressOf(lease), ttlSeconds: 900 });
    const bare = await fixture.acquire({ ttlSeconds: 450 });
    const others = await fixture.lockd.observation.overview({ filter: bare.key });
    // The expiry is rounded up to a whole second.
    expect([450_000, 451_000]).toContain(others.leases[0]?.ttlMs);
    await fixture.lockd.release(addressOf(bare));
    expect(row?.remainingMs).toBeGreaterThan(500_000);
    expect(row?.remainingMs).toBeLessThanOrEqual(601_000);
    expect(overview.counts.keysMatching).toBe(1);
    expect(overview.counts.keysHeld).toBeGreaterThanOrEqual(1);
    expect(overview.complete).toBe(true);
    expect(overview.draining).toBe(false);
    expect(overview).toMatchObject({ tc: { mode: "local" }, qrfState: "disengaged", trouble: [] });
    await fixture.lockd.release(addressOf(lease));
    const after = await fixture.lockd.observation.overview({ filter: lease.key });
    expect(after.leases).toEqual([]);
  });

  test("overview: the filter also finds owners, whatever their case", async () => {
    const owner = `Owner-${freshKey("o").replace("/", "-")}`;
    const lease = await fixture.acquire({ owner });
    const { leases } = await fixture.lockd.observation.overview({ filter: owner.toUpperCase() });
    expect(leases.map(({ key }) => key)).toEqual([lease.key]);
  });

  test("overview: pages follow each other without a gap, by expiry and by name", async () => {
    const namespace = freshKey("ns").replace("/", "-");
    const expected = [];
    for (const [key, ttlSeconds] of [
      ["b", 300],
      ["a", 900],
      ["d", 600],
      ["c", 600],
      ["e", 100],
    ] as const) {
      await fixture.acquire({ namespace, key, ttlSeconds });
      expected.push(key);
    }
    const read = async (order: string, limit: number): Promise<string[]> => {
      const found: string[] = [];
      let after: string | undefined;
      do {
        const request = { namespaces: [namespace], order, limit, after };
        const { leases, cursor, counts } = await fixture.lockd.observation.overview(request);
        expect(leases.length).toBeLessThanOrEqual(limit);
        expect(counts.keysHeld).toBe(5);
        found.push(...leases.map(({ key }) => key));
        after = cursor;
      } while (after !== undefined);
      return found;
    };
    // Leases of one order may have been granted in different seconds: c and d end close together.
    const byExpiry = await read("expiry", 2);
    expect(byExpiry.map((key) => (key === "d" ? "c" : key))).toEqual(["e", "b", "c", "c", "a"]);
    expect(await read("name", 2)).toEqual(["a", "b", "c", "d", "e"]);
    expect(await read("name", 5)).toEqual(["a", "b", "c", "d", "e"]);
  });

  test.each([
    [{ limit: 201 }, "invalid_observation"],
    [{ order: "size" }, "invalid_observation"],
    [{ filter: "x".repeat(257) }, "invalid_observation"],
    [{ after: "nonsense" }, "invalid_observation"],
    [{ namespaces: [".hidden"] }, "invalid_namespace"],
  ])("overview: %j is refused with %s", async (request, code) => {
    expect(await refusal(fixture.lockd.observation.overview(request))).toBe(code);
  });
}

export function changeCases(fixture: LockdFixture): void {
  test("changes: the life of a lease and its commit", async () => {
    const key = freshKey();
    const reader = await ChangeReader.ready(fixture, { key });
    const lease = await fixture.acquire({ key, owner: "me" });
    await reader.until(has("lease_granted"));
    await fixture.lockd.update(addressOf(lease), json({ a: 1 }));
    await fixture.lockd.release(addressOf(lease));
    await reader.until(has("lease_released"));
    expect(reader.kinds).toEqual(["ready", "lease_granted", "state_committed", "lease_released"]);
    const { leaseId, txnId, fencingToken } = lease;
    expect(reader.events[1]).toMatchObject({ namespace: "default", key, owner: "me", leaseId });
    expect(reader.events[1]).toMatchObject({ txnId, fencingToken });
    expect(reader.events[2]).toMatchObject({ key, version: 1 });
    expect(reader.events[3]).toMatchObject({ key, leaseId });
    await reader.stop();
  });

  test("changes: renewals, removals, and nothing of other keys", async () => {
    const prefix = `${freshKey("p")}/`;
    await fixture.commit(`${prefix}a`, { a: 1 });
    const reader = await ChangeReader.ready(fixture, { prefix });
    await fixture.commit(freshKey("elsewhere"), { b: 1 });
    const lease = await fixture.acquire({ key: `${prefix}a`, ttlSeconds: 300 });
    await reader.until(has("lease_granted"));
    await fixture.lockd.keepAlive({ ...addressOf(lease), ttlSeconds: 500 });
    await reader.until(has("lease_renewed"));
    await fixture.lockd.remove(addressOf(lease));
    await fixture.lockd.release(addressOf(lease));
    await reader.until(has("lease_released"));
    expect(reader.kinds).toEqual([
      "ready",
      "lease_granted",
      "lease_renewed",
      "state_removed",
      "lease_released",
    ]);
    expect(new Set(reader.events.slice(1).map(({ key }) => key))).toEqual(new Set([`${prefix}a`]));
    expect(reader.events[3]).toMatchObject({ version: 2 });
    await reader.stop();
  });

  test("changes: the expiry of an untouched lease is reported", async () => {
    const key = freshKey();
    const reader = await ChangeReader.ready(fixture, { key });
    const lease = await fixture.acquire({ key });
    await reader.until(has("lease_granted"));
    await fixture.lockd.keepAlive({ ...addressOf(lease), ttlSeconds: 1 });
    await reader.until(has("lease_expired"));
    // Only a stream that polls may miss the renewal: the lease can expire before its next poll.
    const isMissed =
      reader.events[1]?.id === scanEventId && !reader.kinds.includes("lease_renewed");
    const renewal = isMissed ? [] : ["lease_renewed"];
    expect(reader.kinds).toEqual(["ready", "lease_granted", ...renewal, "lease_expired"]);
    expect(reader.events.at(-1)).toMatchObject({ leaseId: lease.leaseId });
    // The write that clears the lease, or grants the key again, does not report it again.
    await fixture.acquire({ key });
    await reader.until(has("lease_granted", 2));
    expect(reader.kinds.filter((kind) => kind === "lease_expired")).toHaveLength(1);
    await reader.stop();
  });

  test("changes: from a version on, what is there already comes first", async () => {
    const prefix = `${freshKey("v")}/`;
    await fixture.commit(`${prefix}once`, { n: 1 });
    await fixture.commit(`${prefix}twice`, { n: 1 });
    await fixture.commit(`${prefix}twice`, { n: 2 });
    const reader = await ChangeReader.ready(fixture, { prefix, fromVersion: 1 });
    const reported = reader.events.map(({ kind, key, version }) => ({ kind, key, version }));
    expect(reported).toEqual([
      { kind: "state_committed", key: `${prefix}twice`, version: 2 },
      { kind: "ready", key: undefined, version: undefined },
    ]);
    expect(reader.events[0]?.coalesced).toBe(true);
    await fixture.commit(`${prefix}twice`, { n: 3 });
    await reader.until(has("state_committed", 2));
    const states = reader.events.filter(({ kind }) => kind === "state_committed");
    expect(states.map(({ version }) => version)).toEqual([2, 3]);
    await reader.stop();
  });

  test("changes: by transaction", async () => {
    const first = await fixture.acquire();
    const reader = await ChangeReader.ready(fixture, { txnId: first.txnId });
    await fixture.commit(freshKey(), { other: 1 });
    await fixture.lockd.update(addressOf(first), json({ a: 1 }));
    await fixture.lockd.release(addressOf(first));
    await reader.until(has("lease_released"));
    expect(new Set(reader.events.slice(1).map(({ txnId }) => txnId))).toEqual(
      new Set([first.txnId]),
    );
    await reader.stop();
  });

  test("changes: an unknown event id falls back to the committed state", async () => {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const after = "00000000000000000000.7";
    const reader = await ChangeReader.ready(fixture, { key, after });
    expect(reader.kinds.filter((kind) => kind !== "missed")).toEqual(["state_committed", "ready"]);
    await reader.stop();
  });

  test.each([
    [{ key: "a", prefix: "b" }, "invalid_observation"],
    [{ queue: "a", fromVersion: 1 }, "invalid_observation"],
    [{ txnId: "nope" }, "invalid_observation"],
    [{ key: "a", fromVersion: "x" }, "invalid_version"],
    [{ key: "//" }, "invalid_key"],
    [{ prefix: "a\tb" }, "invalid_key"],
  ])("changes: %j is refused with %s", async (request, code) => {
    expect(await refusal(fixture.lockd.observation.changes(request))).toBe(code);
  });
}

/** Only where one process sees all messages: on a server, or alone on its store. */
export function queueChangeCases(fixture: LockdFixture): void {
  test("changes: the life of a message", async () => {
    const queue = freshKey("q").replace("/", "-");
    const reader = await ChangeReader.ready(fixture, { queue });
    const { queues } = fixture.lockd;
    const { messageId } = await queues.enqueue({ queue, maxAttempts: 1 }, json("a"));
    const take = { queue, owner: "me", waitSeconds: 120, visibilityTimeoutSeconds: 600 };
    const [first] = await queues.dequeue(take);
    // Extending a lease produces no event.
    await queues.extend({ ...first, extendBySeconds: 900 });
    await reader.until(has("queue_delivered"));
    expect(reader.events.slice(1)).toMatchObject([
      { kind: "queue_enqueued", namespace: "default", queue, messageId },
      { kind: "queue_delivered", queue, messageId, owner: "me", fencingToken: 1 },
    ]);
    await reader.stop();
  });

  test("changes: settled and dead messages", async () => {
    const queue = freshKey("q").replace("/", "-");
    const reader = await ChangeReader.ready(fixture, { queue });
    const { queues } = fixture.lockd;
    const take = { queue, owner: "me", waitSeconds: 120, visibilityTimeoutSeconds: 600 };
    await queues.enqueue({ queue, maxAttempts: 1 }, json("a"));
    const [first] = await queues.dequeue(take);
    await queues.nack({ ...first, intent: "defer" });
    const [second] = await queues.dequeue(take);
    await queues.nack({ ...second, intent: "failure" });
    // The next dequeue finds that it has no attempts left.
    await queues.dequeue({ ...take, waitSeconds: -1 }).catch(() => {});
    await queues.enqueue({ queue }, json("b"));
    const [third] = await queues.dequeue(take);
    await queues.ack({ ...third });
    await reader.until(has("queue_settled", 3));
    const reported = reader.events.slice(1).map(({ kind, outcome }) => outcome ?? kind);
    expect(
      reported.filter((word) => word !== "queue_enqueued" && word !== "queue_delivered"),
    ).toEqual(["defer", "nack", "queue_dead", "ack"]);
    await reader.stop();
  });

  test("overview: queues with what is in them", async () => {
    const namespace = freshKey("ns").replace("/", "-");
    await fixture.lockd.queues.enqueue({ namespace, queue: "mail" }, json("a"));
    const { queues, trouble } = await fixture.lockd.observation.overview({
      namespaces: [namespace],
    });
    expect(trouble).toEqual([]);
    expect(queues).toMatchObject([{ namespace, queue: "mail", ready: 1, inFlight: 0, dead: 0 }]);
  });
}
