/** POST /v1/mutate as bytes over HTTP. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { call } from "../../../server/raw-http.ts";
import { type RealServer, startRealServer } from "../../../support/real-server.ts";

let server: RealServer;
beforeAll(async () => {
  server = await startRealServer({});
});
afterAll(() => server.stop());

async function leased(key: string): Promise<Record<string, string>> {
  const body = JSON.stringify({ key, owner: "w", ttl_seconds: 30, block_seconds: -1 });
  const { json } = await call(`${server.url}/v1/acquire`, { body });
  return {
    "X-Lease-ID": String(json.lease_id),
    "X-Txn-ID": String(json.txn_id),
    "X-Fencing-Token": String(json.fencing_token),
  };
}

function mutate(query: string, body: unknown, headers: Record<string, string> = {}) {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  return call(`${server.url}/v1/mutate?${query}`, { body: text, headers });
}

test("body and headers of the response", async () => {
  const headers = await leased("answer");
  const response = await mutate("key=answer", { mutations: [" /n++ ", ""] }, headers);
  expect(response.status).toBe(200);
  expect(response.json).toEqual({
    new_version: 1,
    new_state_etag: expect.stringMatching(/^[0-9a-f]{64}$/),
    bytes: 7,
    metadata: {},
  });
  expect(response.headers).toMatchObject({
    "x-key-version": "1",
    etag: response.json.new_state_etag,
    "x-fencing-token": "1",
    "x-lockd-mutate-candidates-seen": "1",
    "x-lockd-mutate-candidates-written": "1",
    "x-lockd-mutate-bytes-read": "2",
    "x-lockd-mutate-bytes-written": "7",
    "x-lockd-mutate-bytes-captured": "0",
    "x-lockd-mutate-spill-count": "0",
    "x-lockd-mutate-spill-bytes": "0",
  });
  expect(response.headers["x-lockd-released"]).toBeUndefined();
  const stale = { ...headers, "X-If-State-ETag": '"stale"' };
  const conflict = await mutate("key=answer", { mutations: ["/n++"] }, stale);
  expect(conflict.status).toBe(409);
  expect(conflict.json).toMatchObject({
    error: "etag_mismatch",
    current_version: 1,
    current_etag: response.json.new_state_etag,
  });
  const more = { ...headers, "X-Lockd-Release": "commit", "X-Lockd-Meta-Query-Hidden": "true" };
  const last = await mutate("key=answer", { mutations: ["/n++"] }, more);
  expect(last.headers["x-lockd-released"]).toBe("commit");
  expect(last.json.metadata).toEqual({ query_hidden: true });
  const read = await call(`${server.url}/v1/get?key=answer&public=1`, { method: "POST" });
  expect(read.text).toBe('{"n":2}');
});

test("the body's namespace counts when the query has none", async () => {
  const headers = await leased("ns");
  const elsewhere = await mutate("key=ns", { namespace: "other", mutations: ["/a=1"] }, headers);
  expect(elsewhere.json.error).toBe("lease_required");
  const query = "key=ns&namespace=default";
  const here = await mutate(query, { namespace: "other", mutations: ["/a=1"] }, headers);
  expect(here.status).toBe(200);
});

test.each([
  ["", "not json", "missing_key"],
  ["key=k", "not json", "invalid_body"],
  ["key=k", "", "invalid_body"],
  ["key=k", { mutations: ["/a=1"], more: 1 }, "invalid_body"],
  ["key=k", { mutations: "/a=1" }, "invalid_body"],
  ["key=k", { mutations: [1] }, "invalid_body"],
  ["key=k", { mutations: [] }, "invalid_body"],
  ["key=k", { mutations: [" "] }, "invalid_body"],
  ["key=k", {}, "invalid_body"],
  ["key=k&namespace=.bad", { mutations: ["/b"] }, "invalid_namespace"],
  ["key=k", { mutations: ["/b"] }, "missing_lease"],
])("%s %j is %s", async (query, body, code) => {
  const response = await mutate(query, body);
  expect([response.status, response.json.error]).toEqual([400, code]);
});

test("a mistake names the position and the right form", async () => {
  const headers = await leased("mistake");
  const response = await mutate("key=mistake", { mutations: ["/a=1", "/b"] }, headers);
  expect(response.json).toMatchObject({ error: "invalid_mutations" });
  expect(response.json.detail).toMatch(/expression 2.*at 0.*write/);
});

test("bodies in any Unicode encoding are read; text to be stored is never garbled", async () => {
  const headers = await leased("saved");
  const send = (path: string, body: Buffer) =>
    call(`${server.url}/v1/${path}?key=saved`, { body, headers });
  const text = '{"mutations":["/name=Müller"]}';
  const bytes = Buffer.byteLength('{"name":"Müller"}');
  for (const encoding of ["utf8", "utf16le"] as const) {
    const marked = Buffer.from(`\ufeff${text}`, encoding);
    expect((await send("mutate", marked)).json).toMatchObject({ bytes });
    expect((await send("update", marked)).json.detail).toMatch(/byte-order mark|UTF-16/);
  }
  const refused = await send("mutate", Buffer.from(text, "latin1"));
  expect([refused.status, refused.json.detail]).toEqual([400, expect.stringMatching(/1252/)]);
});
