/** The names that shell completion lists, and peeking at messages, on every transport and store. */
import {
  addressOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  refusal,
  test,
} from "./lockd-suite.ts";

export function namesCases(fixture: LockdFixture): void {
  const names = async (request: Parameters<LockdFixture["lockd"]["observation"]["names"]>[0]) =>
    await fixture.lockd.observation.names(request);

  test("names: keys with a prefix are listed in full while they fit the limit", async () => {
    const namespace = freshKey("ns").replace("/", "-");
    for (const key of ["jobs/1", "jobs/2/a", "jobs/2/b", "jobs", "other"]) {
      await fixture.acquire({ namespace, key });
    }
    const kind = "key";
    expect(await names({ kind, namespace, prefix: "jo" })).toEqual({
      names: ["jobs", "jobs/1", "jobs/2/a", "jobs/2/b"],
      more: false,
    });
    expect((await names({ kind, namespace, prefix: "JOBS/2" })).names).toHaveLength(2);
    expect(await names({ kind, namespace, prefix: "none" })).toEqual({ names: [], more: false });
    const few = await names({ kind, namespace, limit: 3 });
    expect(few).toEqual({ names: ["jobs", "jobs/", "other"], more: false });
    expect(await names({ kind, namespace, limit: 2 })).toEqual({
      names: ["jobs", "jobs/"],
      more: true,
    });
    const inside = await names({ kind, namespace, prefix: "jobs/", limit: 2 });
    expect(inside).toEqual({ names: ["jobs/1", "jobs/2/"], more: false });
  });

  test("names: namespaces and queues, also those with dead letters only", async () => {
    const namespace = freshKey("ns").replace("/", "-");
    await fixture.acquire({ namespace });
    const { queues } = fixture.lockd;
    for (const queue of ["mail", "mails", "print"]) {
      await queues.enqueue({ namespace, queue, maxAttempts: 1 }, json("a"));
    }
    const [delivery] = await queues.dequeue({
      namespace,
      queue: "print",
      owner: "w",
      waitSeconds: -1,
      visibilityTimeoutSeconds: 600,
    });
    if (delivery === undefined) throw new Error("nothing was delivered");
    await queues.nack({ ...delivery, lastError: "broken" });
    expect((await names({ kind: "queue", namespace })).names).toEqual(["mail", "mails", "print"]);
    expect((await names({ kind: "queue", namespace, prefix: "ma" })).names).toHaveLength(2);
    expect((await names({ kind: "namespace", prefix: namespace })).names).toEqual([namespace]);
  });

  test("messages are shown with their state and payload, and are not delivered by it", async () => {
    const { queues, observation } = fixture.lockd;
    const at = { namespace: freshKey("ns").replace("/", "-"), queue: "mail" };
    await queues.enqueue(at, json("taken"));
    await queues.dequeue({ ...at, owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 600 });
    const { messageId } = await queues.enqueue(at, Buffer.alloc(300_000, "x"));
    await queues.enqueue({ ...at, delaySeconds: 600 }, json("later"));
    expect((await observation.messages(at)).messages).toMatchObject([
      { state: "in_flight", owner: "w" },
      { state: "ready", messageId, attempts: 0, payloadBytes: 300_000 },
      { state: "delayed" },
    ]);
    expect((await observation.messages({ ...at, limit: 2 })).more).toBe(true);
    const [one] = (await observation.messages({ ...at, messageId })).messages;
    expect(atob(one?.payloadBase64 ?? "")).toBe("x".repeat(256 * 1024));
    expect((await observation.messages({ ...at, queue: "other", messageId })).messages).toEqual([]);
  });

  test("names: transactions that are recorded", async () => {
    const lease = await fixture.acquire();
    await fixture.lockd.update(addressOf(lease), json({ a: 1 }));
    const { txnId } = lease;
    await fixture.lockd.transactions.decide({ txnId, state: "pending" });
    const found = await names({ kind: "txn", prefix: txnId.slice(0, 12), limit: 1_000 });
    expect(found.names).toContain(txnId);
  });

  test.each([
    [{ kind: "lease" }, "invalid_observation"],
    [{}, "invalid_observation"],
    [{ kind: "key", limit: 0 }, "invalid_observation"],
    [{ kind: "key", limit: 1_001 }, "invalid_observation"],
    [{ kind: "key", prefix: "x".repeat(513) }, "invalid_observation"],
    [{ kind: "key", namespace: ".hidden" }, "invalid_namespace"],
  ])("names: %j is refused with %s", async (request, code) => {
    expect(await refusal(names(request))).toBe(code);
  });
}
