/** Acquire, keepalive, release and describe as raw HTTP. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, freshKey, lasts, longAgo, sha256, test } from "../lockd-suite.ts";
import { type HttpFixture, type HttpLease, uuid7, xid } from "./http-fixture.ts";

export function httpAcquireCases(http: HttpFixture): void {
  test("a grant has exactly the expected fields, and the headers agree", async () => {
    const key = freshKey();
    const { response } = await http.lease({ key });
    expect(response.json).toEqual({
      namespace: "default",
      key,
      owner: "w",
      lease_id: expect.stringMatching(xid),
      txn_id: expect.stringMatching(xid),
      expires_at_unix: expect.any(Number),
      version: 0,
      fencing_token: 1,
      correlation_id: response.headers["x-correlation-id"],
    });
    expect(response.headers).toMatchObject({
      "x-fencing-token": "1",
      "x-key-version": "0",
      "content-type": "application/json",
    });
    expect(response.headers).not.toHaveProperty("etag");
    expect(response.headers["x-correlation-id"]).toMatch(uuid7);
  });

  test("a key from the query, from the body first, or a generated one", async () => {
    const key = freshKey();
    const body = { owner: "w", block_seconds: -1 };
    const requested = await http.post(`/v1/acquire?key=${key}&namespace=Elsewhere`, body);
    expect(requested.json).toMatchObject({ key, namespace: "elsewhere" });
    const found = await http.ask(`/v1/describe?key=${key}&namespace=elsewhere`);
    expect(found.json.lease_id).toBe(requested.json.lease_id);
    const first = freshKey();
    expect((await http.post(`/v1/acquire?key=${key}`, { ...body, key: first })).json.key).toBe(
      first,
    );
    expect((await http.acquire()).json.key).toMatch(uuid7);
    expect((await http.acquire({ key: "" })).json.key).toMatch(uuid7);
  });

  test("a grant and a waiting error both report the committed version", async () => {
    const key = freshKey();
    await http.commit(key, '{"a":1}');
    const etag = sha256('{"a":1}');
    const { response } = await http.lease({ key });
    expect(response.json).toMatchObject({ version: 1, state_etag: etag, fencing_token: 2 });
    expect(response.headers).toMatchObject({ "x-key-version": "1", "x-fencing-token": "2" });
    const refused = await http.acquire({ key });
    expect(refused.status).toBe(409);
    expect(refused.json).toEqual({
      error: "waiting",
      detail: expect.any(String),
      current_version: 1,
      current_etag: etag,
      retry_after_seconds: expect.any(Number),
    });
    expect(Number(refused.headers["retry-after"])).toBeLessThanOrEqual(601);
  });

  test("an acquire with block_seconds 2 waits for two seconds", async () => {
    const { key } = await http.lease();
    const from = performance.now();
    const refused = await http.acquire({ key, block_seconds: 2 });
    expect(performance.now() - from).toBeGreaterThan(1_950);
    expect([refused.status, refused.json.error]).toEqual([409, "waiting"]);
  });

  test("create-only refuses a key that exists", async () => {
    const lease = await http.lease();
    await http.release(lease);
    const again = { key: lease.key, if_not_exists: true, block_seconds: 0 };
    expect(await http.refused(http.acquire(again))).toBe("409 already_exists");
  });

  test.each([
    ["14", { owner: " " }, "400 missing_owner"],
    ["14", { owner: undefined }, "400 missing_owner"],
    ["15", { txn_id: "nope" }, "400 invalid_txn"],
    ["15", { txn_id: "9m4e2mr0ui3e8a215n41" }, "400 invalid_txn"],
    ["17", { namespace: ".txns" }, "400 invalid_namespace"],
    ["18", { key: "a//b" }, "400 invalid_key"],
    ["18", { key: "a/" }, "400 invalid_key"],
    ["18", { key: "ta\tb" }, "400 invalid_key"],
    ["18", { key: "a/../b" }, "400 invalid_key"],
    ["18", { key: "x".repeat(513) }, "400 invalid_key"],
  ])("%s: %j is %s", async (_case, more, code) => {
    const response = await http.acquire({ key: freshKey(), ...more });
    expect(`${response.status} ${response.json.error}`).toBe(code);
    expect(Object.keys(response.json).sort()).toEqual(["detail", "error"]);
  });

  test("the order of an acquire's checks: namespace, owner, key, transaction", async () => {
    const wrong = { namespace: ".x", owner: "", key: "//", txn_id: "nope" };
    const code = (more: object) => http.refused(http.acquire({ ...wrong, ...more }));
    expect(await code({})).toBe("400 invalid_namespace");
    expect(await code({ namespace: "x" })).toBe("400 missing_owner");
    expect(await code({ namespace: "x", owner: "w" })).toBe("400 invalid_key");
    expect(await code({ namespace: "x", owner: "w", key: "k" })).toBe("400 invalid_txn");
  });

  test("the key is echoed as it was written, without the namespace", async () => {
    const key = freshKey("Orders");
    const { response } = await http.lease({ key: ` default/${key} ` });
    expect(response.json.key).toBe(key);
    const described = await http.describe(key.toUpperCase());
    expect(described.json).toMatchObject({
      key: key.toUpperCase(),
      lease_id: response.json.lease_id,
    });
  });

  test("describe of an unknown key, a held key, and a key with state", async () => {
    const key = freshKey();
    const nothing = { namespace: "default", key, version: 0, metadata: {} };
    expect((await http.describe(key)).json).toEqual(nothing);
    const lease = await http.lease({ key });
    const { lease_id, expires_at_unix } = lease.response.json;
    const updated_at_unix = expect.any(Number);
    const held = { ...nothing, owner: "w", lease_id, expires_at_unix, updated_at_unix };
    expect((await http.describe(key)).json).toEqual(held);
    await http.update(lease, "1");
    expect((await http.describe(key)).json).toEqual(held);
    await http.release(lease);
    expect((await http.describe(key)).json).toEqual({
      ...nothing,
      version: 1,
      state_etag: sha256("1"),
      updated_at_unix,
    });
    expect(await http.refused(http.ask("/v1/describe"))).toBe("400 missing_key");
    expect(await http.refused(http.ask("/v1/describe?key=a//b"))).toBe("400 invalid_key");
  });
}

export function httpHoldingCases(http: HttpFixture): void {
  const keepalive = (lease: HttpLease, more: object = {}, headers: object = {}) =>
    http.post("/v1/keepalive", { ...lease.body, ...more }, { ...lease.headers, ...headers });

  test("keepalive reports no version, a staged state, or a staged removal", async () => {
    const lease = await http.lease();
    const from = Date.now();
    const renewed = await keepalive(lease, { ttl_seconds: 60, fencing_token: 9 });
    expect(renewed.json).toEqual({ expires_at_unix: expect.any(Number) });
    expect(lasts(60, Number(renewed.json.expires_at_unix), from)).toBe(true);
    expect(renewed.headers["x-fencing-token"]).toBe("1");
    await http.update(lease, "[1]");
    const staged = await keepalive(lease);
    expect(staged.json).toEqual({
      expires_at_unix: expect.any(Number),
      version: 1,
      state_etag: sha256("[1]"),
    });
    await http.post(`/v1/remove${lease.query}`, "", lease.headers);
    expect((await keepalive(lease)).json).toEqual({
      expires_at_unix: expect.any(Number),
      version: 2,
    });
    expect(await http.refused(keepalive(lease, { foo: 1 }))).toBe("400 invalid_body");
  });

  test("token, transaction and lease, in this order", async () => {
    const key = freshKey();
    await http.commit(key, "1");
    const lease = await http.lease({ key });
    const { "X-Lease-ID": leaseId, "X-Fencing-Token": token } = lease.headers;
    const ask = (body: object, headers: Record<string, string>) =>
      http.refused(http.post("/v1/keepalive", { ...lease.body, ...body }, headers));
    expect(await ask({}, {})).toBe("400 missing_fencing_token");
    expect(await ask({}, { "X-Fencing-Token": " " })).toBe("400 missing_fencing_token");
    expect(await ask({}, { "X-Fencing-Token": "x" })).toBe("400 invalid_fencing_token");
    expect(await ask({}, { "X-Fencing-Token": "1.0" })).toBe("400 invalid_fencing_token");
    expect(await ask({}, { "X-Fencing-Token": "7" })).toBe("403 fencing_mismatch");
    const right = { "X-Fencing-Token": String(token) };
    expect(await ask({ key: undefined }, right)).toBe("400 missing_key");
    expect(await ask({ lease_id: undefined }, right)).toBe("400 missing_lease");
    expect(await ask({ txn_id: undefined }, right)).toBe("400 missing_txn");
    expect(await ask({ txn_id: longAgo }, right)).toBe("409 txn_mismatch");
    expect(await ask({ lease_id: longAgo }, right)).toBe("403 lease_required");
    const refused = await keepalive(lease, { lease_id: longAgo });
    expect(refused.json).toMatchObject({ current_version: 1, current_etag: sha256("1") });
    const byQuery = { lease_id: leaseId, txn_id: lease.body.txn_id };
    expect((await http.post(`/v1/keepalive?key=${key}`, byQuery, right)).status).toBe(200);
  });

  test("expired once, then not held; releasing it succeeds", async () => {
    const leases = [await http.lease(), await http.lease()];
    const [held, released] = leases as [HttpLease, HttpLease];
    for (const lease of leases) expect((await http.update(lease, "1")).status).toBe(200);
    for (const lease of leases) {
      const { json } = await keepalive(lease, { ttl_seconds: 1 });
      await sleep(1_000 * Number(json.expires_at_unix) - Date.now() + 50);
    }
    expect(await http.refused(keepalive(held))).toBe("403 lease_expired");
    expect(await http.refused(keepalive(held))).toBe("403 lease_required");
    const response = await http.release(released);
    expect([response.status, response.text.trim()]).toEqual([200, '{"released":true,"lost":true}']);
    expect((await http.describe(released.key)).json).not.toHaveProperty("lease_id");
    for (const { key } of leases) expect((await http.getPublic(key)).status).toBe(204);
  });

  test("the state of a message is told apart by the shape of its key", async () => {
    const lease = await http.lease({ key: `q/x/state/${freshKey("m").replace("/", "-")}` });
    expect(await http.refused(keepalive(lease))).toBe("403 queue_state_keepalive_unsupported");
  });

  test("release checks its arguments in order, starting with the token", async () => {
    const lease = await http.lease();
    const ask = async (more: object, headers = lease.headers) => {
      const { status, json } = await http.post("/v1/release", { ...lease.body, ...more }, headers);
      return status === 200 ? json : `${status} ${json.error}`;
    };
    expect(await ask({}, {})).toBe("400 missing_fencing_token");
    expect(await ask({}, { "X-Fencing-Token": "x" })).toBe("400 invalid_fencing_token");
    expect(await ask({ foo: 1 })).toBe("400 invalid_body");
    expect(await ask({ key: undefined })).toBe("400 missing_key");
    expect(await ask({ key: "a//b" })).toBe("400 invalid_key");
    expect(await ask({ lease_id: undefined })).toBe("400 missing_lease");
    expect(await ask({ txn_id: undefined })).toBe("400 missing_txn");
    expect(await ask({ txn_id: longAgo })).toBe("409 txn_mismatch");
    expect(await ask({}, { "X-Fencing-Token": "9" })).toEqual({ released: true });
    expect(await ask({ lease_id: longAgo })).toEqual({ released: true });
    expect((await keepalive(lease)).status).toBe(200);
    expect(await ask({ fencing_token: 9 })).toEqual({ released: true });
    expect(await ask({})).toEqual({ released: true });
    expect(await ask({ key: freshKey() })).toEqual({ released: true });
  });

  test.each([
    ["57", false],
    ["58", true],
  ])(
    "%s: two keys of one transaction, the first released with rollback %s",
    async (_case, rollback) => {
      const { response } = await http.lease();
      const { txn_id } = response.json;
      const a = await http.lease({ txn_id });
      const b = await http.lease({ txn_id });
      for (const lease of [a, b]) await http.update(lease, "1");
      expect((await http.release(a, { rollback })).json).toEqual({ released: true });
      for (const { key } of [a, b]) {
        expect((await http.getPublic(key)).status).toBe(rollback ? 204 : 200);
        expect((await http.describe(key)).json).not.toHaveProperty("lease_id");
      }
      const lost = rollback ? { lost: true } : {};
      expect((await http.release(b)).json).toEqual({ released: true, ...lost });
      expect((await http.acquire({ key: b.key })).json.fencing_token).toBe(2);
    },
  );
}
