/** Queries as bytes over HTTP. */

import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import type { Engine } from "../../../../src/engine/engine.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { call, RawConnection } from "../../../server/raw-http.ts";
import { type RealServer, startRealServer } from "../../../support/real-server.ts";
import { ScriptedStore } from "../../../support/scripted-store.ts";
import { until } from "../../../support/until.ts";

const store = new ScriptedStore();
let engine: Engine;
let server: RealServer;
let url = "";
const long = JSON.stringify({ status: "long", text: "x".repeat(200_000) });

beforeAll(async () => {
  const serverOptions = { onBug: () => {} };
  server = await startRealServer({ around: () => store, jsonBytesMax: 1_000_000, serverOptions });
  ({ url, lockd: engine } = server);
  await commit("a", '{"status":"open","n":1.10}');
  await commit("b", '{"status":"done","n":9007199254740993}');
  await commit("c/d", '{"status":"open","t":"é}"}');
  await commit("one", long, "long");
  await commit("two", '{"n":2}', "long");
});
afterAll(() => server.stop());

async function commit(key: string, text: string, namespace = "default"): Promise<void> {
  const lease = await engine.acquire({ namespace, key, owner: "w", blockSeconds: -1 });
  const { leaseId, txnId, fencingToken } = lease;
  const address = { namespace, key, leaseId, txnId, fencingToken };
  await engine.update({ ...address, release: "commit" }, Buffer.from(text));
}

const open = JSON.stringify({ eq: { field: "/status", value: "open" } });

async function keysOf(search: string, body?: unknown): Promise<unknown> {
  const options = body === undefined ? {} : { body: JSON.stringify(body) };
  const response = await call(`${url}/v1/query${search}`, options);
  return response.status === 200 ? response.json.keys : `${response.status} ${response.json.error}`;
}

describe("keys", () => {
  test("POST without a body and GET say the same", async () => {
    const got = await call(`${url}/v1/query?namespace=DEFAULT`);
    expect(got.json).toEqual({
      namespace: "default",
      keys: ["a", "b", "c/d"],
      metadata: {
        engine: "scan",
        query_candidates_seen: "3",
        query_candidates_matched: "3",
        query_bytes_captured: "0",
        query_spill_count: "0",
        query_spill_bytes: "0",
      },
    });
    expect(got.headers).toMatchObject({
      "content-type": "application/json",
      "x-lockd-query-return": "keys",
      "x-lockd-query-metadata": JSON.stringify(got.json.metadata),
    });
    expect(got.headers).not.toHaveProperty("x-lockd-query-cursor");
    expect(got.headers).not.toHaveProperty("x-lockd-query-index-seq");
    const connection = new RawConnection(url);
    connection.say("POST /v1/query HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    await connection.closed();
    expect(connection.received).toContain('"keys":["a","b","c/d"]');
  });

  test("limits and cursors", async () => {
    expect(await keysOf("", { selector: { eq: { field: "/status", value: "x" } } })).toEqual([]);
    const first = await call(`${url}/v1/query?limit=2`);
    expect(first.json).toMatchObject({ keys: ["a", "b"], cursor: "scanv1:Yg" });
    expect(first.headers).toMatchObject({ "x-lockd-query-cursor": "scanv1:Yg" });
    expect(await keysOf("?limit=2&cursor=scanv1:Yg")).toEqual(["c/d"]);
    expect(await keysOf("", { limit: 1 })).toEqual(["a"]);
    expect(await keysOf("?limit=abc", { limit: 1 })).toEqual(["a"]);
    expect(await keysOf("?limit=2", { limit: 1, cursor: "scanv1:Yg" })).toEqual(["c/d"]);
  });

  test("the selector may be in the URL or the body, with a fixed precedence", async () => {
    const selector = encodeURIComponent(open);
    const found = ["a", "c/d"];
    expect(await keysOf(`?selector=${selector}`)).toEqual(found);
    expect(await keysOf("", { selector: JSON.parse(open) })).toEqual(found);
    expect(await keysOf("?eq.field=/status&eq.value=open")).toEqual(found);
    expect(await keysOf("?eq%7Bfield=/status,value=open%7D=")).toEqual(found);
    expect(await keysOf("?eq%7Bfield%3D/status%2Cvalue%3Dopen%7D=")).toEqual(found);
    expect(await keysOf("?eq.field=/status&eq.value=open", { selector: {} })).toEqual(found);
    const done = { selector: { eq: { field: "/status", value: "done" } } };
    expect(await keysOf("?eq.field=/status&eq.value=open", done)).toEqual(["b"]);
    expect(await keysOf(`?selector=${selector}`, done)).toEqual(found);
    for (const bad of ["/status=open", "{", "[1]", '"x"', '{"eq":{"field":"x"}}']) {
      const search = `?selector=${encodeURIComponent(bad)}`;
      expect(await keysOf(search)).toBe("400 invalid_selector");
    }
    expect(await keysOf("?eq.field=/a&eq.field=/b")).toBe("400 invalid_selector");
  });

  test.each<[string, unknown]>([
    ["?/status=open", undefined],
    ["?%2Fn%3E5", undefined],
    ["?eq[field]=/status&eq[value]=open", undefined],
    ["?lql=/status=open", undefined],
    ["?return=documents", { lql: "/status=open" }],
    ["", JSON.parse(open)],
    ["", { selector: {}, where: { status: "open" } }],
    ["", { Selector: JSON.parse(open) }],
    ["", { selector: { status: "open" } }],
  ])("a condition that would be ignored is refused: %s %j", async (search, body) => {
    expect(await keysOf(search, body)).toBe("400 invalid_selector");
  });

  test("other unknown fields and parameters are ignored, and so are empty conditions", async () => {
    const body = { lql: "", selector: {}, filter: null, request_id: "7" };
    expect(await keysOf("?_=17&selector=", body)).toEqual(["a", "b", "c/d"]);
    expect(await keysOf("", { selector: JSON.parse(open), lql: "/n=1" })).toEqual(["a", "c/d"]);
  });

  test("numbers of a selector keep their digits", async () => {
    const body = (value: string) =>
      call(`${url}/v1/query`, { body: `{"selector":{"eq":{"field":"/n","value":${value}}}}` });
    expect((await body("9007199254740993")).json.keys).toEqual(["b"]);
    expect((await body("9007199254740992")).json.keys).toEqual([]);
    expect((await body("1.1")).json.keys).toEqual(["a"]);
    expect((await body("11e-1")).json.keys).toEqual(["a"]);
    await commit("text", '{"n":"1000"}', "digits");
    const spelled = '{"namespace":"digits","selector":{"eq":{"field":"/n","value":1.0e3}}}';
    expect((await call(`${url}/v1/query`, { body: spelled })).json.keys).toEqual(["text"]);
  });

  test("mistakes are reported in a fixed order", async () => {
    const body = { return: "rows", selector: [1], namespace: ".x" };
    const text = async (raw: string) => {
      const response = await call(`${url}/v1/query`, { body: raw });
      return `${response.status} ${response.json.error}`;
    };
    for (const raw of ["{", "[]", "1", '{"limit":"5"}', '{"limit":1.5}', '{"namespace":1}']) {
      expect(await text(raw)).toBe("400 invalid_body");
    }
    const wrong = "&fields=[1]&engine=x&return=rows&refresh=now&cursor=x";
    expect(await keysOf(`?${wrong}`, body)).toBe("400 invalid_return");
    expect(await keysOf(`?${wrong}`, { ...body, return: "docs" })).toBe("400 invalid_selector");
    expect(await keysOf(`?${wrong}`, { namespace: ".x" })).toBe("400 invalid_namespace");
    expect(await keysOf(`?${wrong}`)).toBe("400 invalid_fields");
    expect(await keysOf("?fields=nonsense")).toBe("400 invalid_fields");
    expect(await keysOf("?engine=x&return=rows&refresh=now&cursor=x")).toBe("400 invalid_engine");
    expect(await keysOf("?return=rows&refresh=now&cursor=x")).toBe("400 invalid_return");
    expect(await keysOf("?refresh=now&cursor=x")).toBe("400 invalid_refresh");
    expect(await keysOf("?engine=index&cursor=x")).toBe("400 query_engine_unavailable");
    expect(await keysOf("?cursor=x")).toBe("400 invalid_cursor");
    expect(await keysOf("", { unknown: 1, limit: 1, fields: {}, cursor: "" })).toEqual(["a"]);
  });

  test("too many at once: 429 with a hint and the state of load shedding", async () => {
    const running = await Promise.all(
      Array.from({ length: 256 }, () => engine.queries.documents({})),
    );
    const refused = await call(`${url}/v1/query`);
    await Promise.all(running.map((documents) => documents.close()));
    expect([refused.status, refused.json.error]).toEqual([429, "throttled"]);
    expect(refused.headers).toMatchObject({ "retry-after": "1", "x-lockd-qrf-state": "engaged" });
    expect(await keysOf("?limit=1")).toEqual(["a"]);
  });

  test("a very deeply nested body is rejected without a crash", async () => {
    const deep = `{"selector":${'{"not":'.repeat(50_000)}{"n":1.5}${"}".repeat(50_001)}`;
    const response = await call(`${url}/v1/query`, { body: deep });
    expect(response.status).toBe(400);
    expect(["invalid_body", "invalid_selector"]).toContain(response.json.error);
  });
});

/** Sends one request on its own connection and reads everything that comes back. */
async function received(target: string, method = "GET"): Promise<string> {
  const connection = new RawConnection(url);
  connection.say(`${method} ${target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`);
  await connection.closed();
  return connection.received;
}

/** Head, body without chunk sizes, and trailers of a chunked response. */
function parts(response: string): { head: string; body: string; trailers: string } {
  const [head = "", rest = ""] = splitAt(response, "\r\n\r\n");
  let body = "";
  let at = 0;
  for (;;) {
    const lineEnd = rest.indexOf("\r\n", at);
    if (lineEnd === -1) throw new Error(`no last chunk in: ${response.slice(0, 2000)}`);
    const size = Number.parseInt(rest.slice(at, lineEnd), 16);
    if (size === 0) return { head, body, trailers: rest.slice(lineEnd + 2) };
    body += rest.slice(lineEnd + 2, lineEnd + 2 + size);
    at = lineEnd + 2 + size + 2;
  }
}

function splitAt(text: string, mark: string): [string, string] {
  const at = text.indexOf(mark);
  return [text.slice(0, at), text.slice(at + mark.length)];
}

describe("documents", () => {
  test("rows, then trailers", async () => {
    const { head, body, trailers } = parts(await received("/v1/query?return=Docs&limit=2"));
    expect(head).toMatch(/^HTTP\/1\.1 200 /);
    expect(head).toMatch(/^Content-Type: application\/x-ndjson\r?$/m);
    expect(head).toMatch(/^X-Lockd-Query-Return: documents\r?$/m);
    expect(head).toMatch(/^Trailer: .*X-Lockd-Query-Cursor.*\r?$/m);
    expect(head).toMatch(/^Transfer-Encoding: chunked\r?$/m);
    expect(head).not.toMatch(/^X-Lockd-Query-(Cursor|Metadata)/m);
    expect(body).toBe(
      '{"ns":"default","key":"a","ver":1,"doc":{"status":"open","n":1.10}}\n' +
        '{"ns":"default","key":"b","ver":1,"doc":{"status":"done","n":9007199254740993}}\n',
    );
    for (const line of body.trim().split("\n")) {
      expect(line).toMatch(/^{"ns":".*","key":".*","ver":\d+,"doc":/);
    }
    expect(trailers).toMatch(
      /^X-Lockd-Query-Cursor: scanv1:Yg\r\nX-Lockd-Query-Metadata: {"engine/,
    );
    expect(trailers).not.toContain("Index-Seq");
    expect(trailers).toMatch(/}\r\n\r\n$/);
  });

  test("no match gives an empty body and trailers without a cursor", async () => {
    const { head, body, trailers } = parts(
      await received("/v1/query?return=documents&eq.field=/status&eq.value=nowhere", "POST"),
    );
    expect(head).toMatch(/^HTTP\/1\.1 200 /);
    expect([body, trailers.includes("Cursor")]).toEqual(["", false]);
    expect(trailers).toContain("X-Lockd-Query-Metadata");
  });

  test("non-ASCII goes out as it is, long documents whole", async () => {
    const plain = await call(`${url}/v1/query?return=documents&cursor=scanv1:Yg`);
    expect(plain.text).toBe(
      '{"ns":"default","key":"c/d","ver":1,"doc":{"status":"open","t":"é}"}}\n',
    );
    const streamed = await call(`${url}/v1/query?namespace=long&return=documents`);
    expect(streamed.text).toBe(
      `{"ns":"long","key":"one","ver":1,"doc":${long}}\n` +
        '{"ns":"long","key":"two","ver":1,"doc":{"n":2}}\n',
    );
  });

  test("a row goes out before the next one is found", async () => {
    const scan = store.scan;
    const gate = Promise.withResolvers<void>();
    store.scan = async (prefix, options) => {
      if (options.after?.endsWith("/a")) await gate.promise;
      return scan.call(store, prefix, { ...options, limit: 1 });
    };
    const connection = new RawConnection(url);
    connection.say("GET /v1/query?return=documents HTTP/1.1\r\nHost: x\r\n\r\n");
    expect(await connection.until(/"doc":{"status":"open","n":1.10}}\n/)).not.toContain('"b"');
    gate.resolve();
    await connection.until(/\r\n0\r\n/);
    connection.socket.destroy();
    store.scan = scan;
  });

  test("a failure before the first row is an ordinary response", async () => {
    const scan = store.scan;
    store.scan = async () => {
      throw new StoreFailure("unavailable", "busy");
    };
    const response = await call(`${url}/v1/query?return=documents`);
    store.scan = scan;
    expect([response.status, response.json.error]).toEqual([503, "store_unavailable"]);
  });

  test("a failure after the first row cuts the connection: no trailers", async () => {
    const getStream = store.getStream;
    store.getStream = async (name) => {
      const opened = await getStream.call(store, name);
      if (opened === undefined) return undefined;
      async function* broken(): AsyncGenerator<Uint8Array> {
        yield Buffer.from(long.slice(0, 100_000));
        throw new StoreFailure("unavailable", "the disk is gone");
      }
      return {
        size: opened.size,
        body: { [Symbol.asyncIterator]: broken, close: async () => {} },
      };
    };
    const response = await received("/v1/query?namespace=long&return=documents");
    store.getStream = getStream;
    expect(response).toMatch(/^HTTP\/1\.1 200 /);
    expect(response).toContain('{"ns":"long","key":"one"');
    expect(response).not.toMatch(/\r\n0\r\n/);
    expect(response).not.toContain("X-Lockd-Query-Metadata:");
  });

  test("a client that disconnects stops the query", async () => {
    const scan = store.scan;
    let scans = 0;
    const gone = Promise.withResolvers<void>();
    store.scan = async (prefix, options) => {
      scans += 1;
      await gone.promise;
      return scan.call(store, prefix, { ...options, limit: 1 });
    };
    const connection = new RawConnection(url);
    connection.say("GET /v1/query?exists=/nowhere HTTP/1.1\r\nHost: x\r\n\r\n");
    await until(() => scans === 1);
    connection.socket.resetAndDestroy(); // A half-close would not show that the client is gone.
    await connection.closed();
    // The server notices the disconnect asynchronously.
    await call(`${url}/healthz`);
    gone.resolve();
    await call(`${url}/healthz`);
    store.scan = scan;
    expect(scans).toBe(1);
  });

  test("an endless query is aborted after its client half-closes", async () => {
    const scan = store.scan;
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    store.scan = async (prefix, options) => {
      await new Promise(setImmediate);
      return { ...(await scan.call(store, prefix, { ...options, after: prefix })), more: true };
    };
    const connection = new RawConnection(url);
    connection.say("GET /v1/query?exists=/nowhere HTTP/1.1\r\nHost: x\r\n\r\n");
    connection.hangUp();
    await until(() => vi.advanceTimersByTime(500) && connection.socket.closed);
    vi.useRealTimers();
    store.scan = scan;
    expect(connection.received).toMatch(/^HTTP\/1\.1 409 Conflict\r\n/);
  });
});

describe("namespace and index", () => {
  test("configuration over GET, POST and PUT", async () => {
    const at = `${url}/v1/namespace`;
    const unset = await call(`${at}?namespace=cfg`);
    expect(unset.json).toEqual({
      namespace: "cfg",
      query: { preferred_engine: "scan", fallback_engine: "none" },
    });
    expect(unset.headers).not.toHaveProperty("etag");
    const body = JSON.stringify({ namespace: "cfg", query: { fallback_engine: "scan" } });
    const set = await call(`${at}?namespace=other`, { method: "POST", body });
    expect(set.json).toMatchObject({ namespace: "cfg", query: { fallback_engine: "scan" } });
    const etag = set.headers.etag ?? "";
    expect(etag).toMatch(/^[0-9a-v]{20}$/);
    const put = await call(at, { method: "PUT", body, headers: { "if-match": `"${etag}"` } });
    expect(put.status).toBe(200);
    const stale = await call(at, { method: "PUT", body, headers: { "if-match": etag } });
    expect([stale.status, stale.json.error]).toEqual([409, "namespace_config_conflict"]);
    const deleted = await call(at, { method: "DELETE" });
    expect([deleted.status, deleted.json.error]).toEqual([405, "method_not_allowed"]);
    expect(deleted.headers.allow).toBe("GET, POST, PUT");
  });

  test("bodies that are not a configuration are rejected", async () => {
    const code = async (body: string, search = "") => {
      const response = await call(`${url}/v1/namespace${search}`, { method: "POST", body });
      return response.json.error;
    };
    expect(await code('{"namespace":"cfg2"}')).toBe("invalid_namespace_request");
    expect(await code('{"query":null}')).toBe("invalid_namespace_request");
    expect(await code("null")).toBe("invalid_namespace_request");
    expect(await code('{"query":{"preferred_engine":"x"}}')).toBe("invalid_namespace_request");
    const bad = ["", "{", "[]", '{"x":1}', '{"query":1}', '{"query":{"x":1}}', '{"namespace":1}'];
    for (const body of [...bad, '{"query":{"preferred_engine":1}}', `"${"x".repeat(40_000)}"`]) {
      expect(await code(body)).toBe("invalid_body");
    }
    expect(await code("{", "?namespace=.x")).toBe("invalid_namespace");
    expect(await code('{"namespace":".x"}')).toBe("invalid_namespace");
  });

  test("flush takes POST only and known modes only", async () => {
    const at = `${url}/v1/index/flush`;
    const got = await call(at);
    expect([got.status, got.json.error, got.headers.allow]).toEqual([
      405,
      "method_not_allowed",
      "POST",
    ]);
    const code = async (search: string, body = "") => {
      const response = await call(`${at}${search}`, { method: "POST", body });
      return `${response.status} ${response.json.error}`;
    };
    expect(await code("?mode=later")).toBe("400 invalid_mode");
    expect(await code("?mode=wait", '{"mode":"later"}')).toBe("501 index_unavailable");
    expect(await code("", '{"mode":"later"}')).toBe("400 invalid_mode");
    expect(await code("", '{"x":1}')).toBe("400 invalid_body");
    expect(await code("?namespace=.x")).toBe("400 invalid_namespace");
  });
});
