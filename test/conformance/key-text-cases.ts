/** Which texts are keys, and which of them name the same key. */
import {
  addressOf,
  bytesOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  refusal,
  test,
} from "./lockd-suite.ts";

export function keyTextCases(fixture: LockdFixture): void {
  test.each([
    "user:123",
    "ann+news@example.com",
    "a=b&c d?#%2f%",
    `it's "$(x)" \\ ; *`,
    "märz/請求書/👩‍💻",
  ])("the key %s has a lease, a state and a name of its own", async (text) => {
    const { lockd } = fixture;
    const prefix = `${freshKey()}/`;
    const key = prefix + text;
    const lease = addressOf(await fixture.acquire({ key }));
    expect(lease.key).toBe(key);
    await lockd.update(lease, json({ text }));
    const participants = [{ namespace: "default", key }];
    await lockd.transactions.decide({ txnId: lease.txnId, state: "commit", participants });
    expect(await fixture.publicText(key)).toBe(JSON.stringify({ text }));
    const { names } = await lockd.observation.names({ kind: "key", prefix });
    expect(names).toEqual([key]);
  });

  test("the longest key in the longest namespace has attachments", async () => {
    const { lockd } = fixture;
    const address = { namespace: "n".repeat(128), key: freshKey() + "é".repeat(249) };
    const lease = addressOf(await fixture.acquire(address));
    await lockd.attachments.attach({ ...lease, name: "a" }, json("payload"));
    await lockd.release(lease);
    const { body } = await lockd.attachments.retrieve({ ...address, name: "a", public: true });
    expect((await bytesOf(body)).toString()).toBe("payload");
  });

  test("only A to Z and the Kelvin sign are folded, and nothing is normalised", async () => {
    const base = freshKey();
    await fixture.commit(`${base}/K\u00e9`, 1);
    expect(await fixture.publicText(`${base}/ k\u00e9 `)).toBe("1");
    expect(await fixture.publicText(`${base}/\u212a\u00e9`)).toBe("1");
    expect(await fixture.publicText(`${base}/k\u00c9`)).toBeUndefined();
    expect(await fixture.publicText(`${base}/ke\u0301`)).toBeUndefined();
  });

  test.for([
    ["a\u001b[2J", "U+001B as character 2"],
    ["😀\u202eb", "U+202E as character 2"],
    ["ab\u200bc", "U+200B as character 3"],
    ["a\ufffd", "U+FFFD as character 2"],
    ["a\u{10ffff}", "U+10FFFF as character 2"],
    ["https://example.com", "segment 2 is empty"],
    ["é".repeat(257), "longer than 512 bytes"],
  ])("the refusal of a key says where it is wrong: %#", async ([key, why = ""], { expect }) => {
    await expect(fixture.acquire({ key })).rejects.toMatchObject({
      code: "invalid_key",
      message: expect.stringContaining(why),
    });
  });

  test("a group may have the characters of a key, and keeps its case", async () => {
    const { queues } = fixture.lockd;
    const queue = freshKey().replace("/", "-");
    const groups = ["ann@example.com: é", "ann@example.com: é", "Ann@example.com: é"];
    for (const [at, group] of groups.entries()) await queues.enqueue({ queue, group }, json(at));
    const request = { queue, owner: "w", waitSeconds: -1, pageSize: 3 };
    const deliveries = await queues.dequeue(request);
    const payloads = await Promise.all(deliveries.map(({ payload }) => bytesOf(payload)));
    expect(payloads.map(String)).toEqual(["0", "2"]);
  });
}

export function exactKeyCases(fixture: LockdFixture): void {
  const freshNamespace = () => freshKey("n").replace("/", "-");
  const makeExact = (namespace: string) =>
    fixture.lockd.queries.setNamespaceConfig({ namespace, keys: "exact" });

  test("in an exact namespace, every call keeps keys apart that differ in case", async () => {
    const { lockd } = fixture;
    const namespace = freshNamespace();
    expect(await makeExact(namespace)).toMatchObject({ namespace, keys: "exact" });
    const changes = await lockd.observation.changes({ namespace, prefix: "ord_A", fromVersion: 0 });
    const keys = ["ord_Ab", "ord_aB", "ord_ab"];
    const grants = await Promise.all(keys.map((key) => fixture.acquire({ namespace, key })));
    for (const grant of grants) {
      const lease = addressOf(grant);
      expect(grant.folded).toBeFalsy();
      await lockd.keepAlive(lease);
      await lockd.remove(lease);
      await lockd.update(lease, json({ key: lease.key }));
      await lockd.mutate({ ...lease, mutations: ["/n=1"] });
      await lockd.updateMetadata({ ...lease, queryHidden: false });
      await lockd.attachments.deleteAll(lease);
      await lockd.attachments.attach({ ...lease, name: lease.key }, json(1));
      expect(await lockd.status(lease)).toMatchObject({ leaseId: lease.leaseId });
      await lockd.release(lease);
    }
    for (const key of keys) {
      const { body } = await lockd.get({ namespace, key, public: true });
      expect(JSON.parse(String(await bytesOf(body)))).toEqual({ key, n: 1 });
      const { attachments } = await lockd.attachments.list({ namespace, key, public: true });
      expect(attachments.map(({ name }) => name)).toEqual([key]);
    }
    const { cursor } = await lockd.queries.keys({ namespace, limit: 1, refresh: "wait_for" });
    const rest = await lockd.queries.keys({ namespace, cursor });
    expect(rest.keys).toEqual(keys.slice(1));
    const { names } = await lockd.observation.names({ kind: "key", namespace, prefix: "ord_A" });
    expect(names).toEqual(["ord_Ab"]);
    for await (const { key } of changes) {
      if (key === undefined) continue;
      expect(key).toBe("ord_Ab");
      break;
    }
  });

  test("a namespace stays exact when its other settings change", async () => {
    const { queries } = fixture.lockd;
    const namespace = freshNamespace();
    await makeExact(namespace);
    await fixture.acquire({ namespace, key: "A" });
    await makeExact(namespace);
    await queries.setNamespaceConfig({ namespace, query: { preferredEngine: "scan" } });
    expect(await queries.namespaceConfig({ namespace })).toMatchObject({ keys: "exact" });
    const back = queries.setNamespaceConfig({ namespace, keys: "fold" });
    expect(await refusal(back)).toBe("invalid_namespace_request");
  });

  test.each([
    ["Order", "namespace_keys_in_use"],
    ["order", "namespace_keys_in_use"],
    ["17/é", ""],
  ])("making a namespace with the key %s exact ends with %j", async (key, code) => {
    const namespace = freshNamespace();
    const { folded = false } = await fixture.acquire({ namespace, key });
    expect(folded).toBe(key === "Order");
    expect(await refusal(makeExact(namespace))).toBe(code);
    const { keys } = await fixture.lockd.queries.namespaceConfig({ namespace });
    expect(keys).toBe(code === "" ? "exact" : undefined);
  });
}
