/** Samples of keys, and of the settings of namespaces and of the store. */
import assert from "node:assert/strict";
import {
  acquire,
  assertGoesOn,
  assertHas,
  commit,
  largeText,
  sample,
  stage,
  stateOf,
  textOf,
} from "./sample.ts";

const stateSample = (key: string, state: unknown) =>
  sample({
    since: "0.1.0",
    async store(lockd) {
      await commit(lockd, key, { replaced: true });
      return await commit(lockd, key, state);
    },
    async check(lockd, last) {
      assert.deepEqual(await stateOf(lockd, key), state);
      assertHas(await lockd.describe({ key }), { version: last.version, stateEtag: last.etag });
      await assertGoesOn(lockd, last);
    },
  });

const client = {
  serial: "c11e",
  name: "worker-1",
  sequence: 1,
  renewals: 0,
  rights: "default=rw",
  expiresAtUnix: 4_102_444_800,
};

export const keySamples = {
  "a small state": stateSample("orders/1", { status: "open", name: "Müller" }),
  "a large state": stateSample("orders/2", { text: largeText }),
  "a removed state": sample({
    since: "0.1.0",
    async store(lockd) {
      const { version } = await commit(lockd, "removed", {});
      const lease = await acquire(lockd, "removed");
      await lockd.remove(lease);
      await lockd.release(lease);
      return { ...lease, version };
    },
    async check(lockd, last) {
      assert.equal(await stateOf(lockd, "removed"), undefined);
      await assertGoesOn(lockd, last);
    },
  }),
  "an attachment": sample({
    since: "0.1.0",
    async store(lockd) {
      const lease = await stage(lockd, "attached", {});
      const file = { ...lease, name: "notes.txt", contentType: "text/plain" };
      const { id, sha256, size } = (await lockd.attachments.attach(file, Buffer.from(largeText)))
        .attachment;
      await lockd.release(lease);
      return { id, sha256, size };
    },
    async check(lockd, notes) {
      const file = { key: "attached", name: "notes.txt", public: true };
      const { attachment, body } = await lockd.attachments.retrieve(file);
      assertHas(attachment, { ...notes, contentType: "text/plain" });
      assert.equal(await textOf(body), largeText);
    },
  }),
  "an index, and a key that is hidden from it": sample({
    since: "0.1.0",
    async store(lockd) {
      await commit(lockd, "found", { colour: "red" });
      const hidden = await stage(lockd, "hidden", { colour: "red" });
      await lockd.updateMetadata({ ...hidden, queryHidden: true });
      await lockd.release(hidden);
      await lockd.queries.flushIndex({ mode: "wait" });
    },
    async check(lockd) {
      assertHas(await lockd.describe({ key: "hidden" }), { metadata: { queryHidden: true } });
      const selector = { eq: { field: "/colour", value: "red" } };
      const { keys } = await lockd.queries.keys({ selector, engine: "index", refresh: "wait_for" });
      assert.deepEqual(keys, ["found"]);
    },
  }),
  "a held lease with a staged state and attachment": sample({
    since: "0.1.0",
    expires: true,
    async store(lockd) {
      await commit(lockd, "held", "committed");
      const lease = await stage(lockd, "held", largeText);
      await lockd.attachments.attach({ ...lease, name: "staged" }, Buffer.from("file"));
      return lease;
    },
    async check(lockd, lease, { isRestored }) {
      assert.equal(await stateOf(lockd, "held"), "committed");
      if (!isRestored) {
        const { leaseId, fencingToken } = lease;
        const held = { held: true, staged: true, owner: "maker", leaseId, fencingToken };
        assertHas(await lockd.status({ key: "held" }), held);
        await assert.rejects(acquire(lockd, "held"), { code: "waiting" });
        await lockd.keepAlive(lease);
        assertHas(await lockd.release(lease), { released: true });
        assert.equal(await stateOf(lockd, "held"), largeText);
        const file = { key: "held", name: "staged", public: true };
        assert.equal(await textOf((await lockd.attachments.retrieve(file)).body), "file");
      }
      await assertGoesOn(lockd, lease);
    },
  }),
  "the query settings of a namespace": sample({
    since: "0.1.0",
    async store(lockd) {
      const query = { preferredEngine: "scan", fallbackEngine: "scan" };
      await lockd.queries.setNamespaceConfig({ namespace: "scanned", query });
    },
    async check(lockd) {
      const config = await lockd.queries.namespaceConfig({ namespace: "scanned" });
      assertHas(config, { preferredEngine: "scan", fallbackEngine: "scan" });
    },
  }),
  "a namespace with exact keys": sample({
    since: "0.3.0",
    async store(lockd) {
      await lockd.queries.setNamespaceConfig({ namespace: "exact", keys: "exact" });
      for (const key of ["Name", "name"]) await commit(lockd, key, key, { namespace: "exact" });
    },
    async check(lockd) {
      assertHas(await lockd.queries.namespaceConfig({ namespace: "exact" }), { keys: "exact" });
      for (const key of ["Name", "name"]) assert.equal(await stateOf(lockd, key, "exact"), key);
    },
  }),
  "a revoked certificate": sample({
    since: "0.3.0",
    store: async (lockd) => void (await lockd.revocations.add({ serials: ["bad"] })),
    check: async (lockd) => assert.deepEqual((await lockd.revocations.list({})).serials, ["bad"]),
  }),
  "an enrolled client": sample({
    since: "0.4.0",
    async store(lockd) {
      await lockd.revocations.exchange?.({ clients: [client], serials: [], digest: "" });
    },
    async check(lockd) {
      assert.deepEqual((await lockd.revocations.clients?.({}))?.clients, [client]);
    },
  }),
  "the store's id": sample({
    since: "0.4.0",
    store: async (lockd) => (await lockd.storeId({})).storeId,
    async check(lockd, storeId, { isRestored }) {
      assert.equal((await lockd.storeId({})).storeId === storeId, !isRestored);
    },
  }),
};
