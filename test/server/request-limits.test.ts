/** What a request may cost before it is refused: rights, depth, counts and lengths come first. */
import { EventEmitter } from "node:events";
import { brotliCompressSync, constants } from "node:zlib";
import { describe, expect, test } from "vitest";
import { rowsOf } from "../../src/api/operations/fields.ts";
import { BodyReservation } from "../../src/server/http/body-budgets.ts";
import type { Exchange } from "../../src/server/http/exchange.ts";
import { JsonOutline } from "../../src/server/json-outline.ts";
import * as limits from "../../src/server/limits.ts";
import { webSocketRoutes } from "../../src/server/websocket/routes.ts";
import { messageCallsMax, messageValuesMax } from "../../src/server/websocket/session.ts";
import { RawWebSocket } from "../support/raw-websocket.ts";
import { everyRoute } from "../support/routes.ts";
import { fc } from "../support/seeded-fc.ts";
import { until } from "../support/until.ts";
import { ca, tlsFixture, user } from "./tls/tls-fixture.ts";
import { type Http2Client, presenting } from "./tls-clients.ts";

const tenant = presenting(await ca.client({ own: "rw" }));
const tooLong = "x".repeat(limits.textLengthMax + 1);
const brotli = { "content-encoding": "br", "content-type": "multipart/related; boundary=b" };

const packed = (text: string | Buffer): Buffer =>
  brotliCompressSync(text, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } });

const part = (name: string, text: string): string =>
  `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${text}\r\n`;

/** The response to a request whose body never ends. */
async function beforeTheEnd(client: Http2Client, path: string, beginning: string) {
  const call = client.begin(path);
  call.stream.write(beginning);
  return until(() => call.json);
}

async function leaseOf(client: Http2Client) {
  const { json } = await client.ask("/v1/acquire", { key: "k", owner: "o", ttl_seconds: 1_800 });
  const { lease_id: leaseId, txn_id: txnId } = json as Record<string, string>;
  return { "x-lease-id": leaseId, "x-txn-id": txnId, "x-fencing-token": "1" };
}

describe.each(["/v1/mutate?key=k", "/v1/query?limit=1"])("%s", (path) => {
  test.each([
    ["the URL", "&namespace=other", "{"],
    ["the body", "", '{"x":{"namespace":"own"},"n\\u0061mespace" : "other",'],
  ])("is refused for a namespace in %s before the rest is read", async (_, search, beginning) => {
    const reply = await beforeTheEnd((await tlsFixture()).http2(tenant), path + search, beginning);
    expect(reply.detail).toContain('no access to namespace "other"');
  });

  test.each([
    ["levels", "[".repeat(limits.bodyDepthMax + 1)],
    ["values", `[${"1,".repeat(250_001)}`],
  ])("is refused for too many %s before the rest is read", async (what, beginning) => {
    const reply = await beforeTheEnd((await tlsFixture()).http2(), path, beginning);
    expect(reply).toEqual({ error: "invalid_body", detail: expect.stringContaining(what) });
  });

  test("is refused for the default namespace before it is parsed", async () => {
    const { json } = await (await tlsFixture()).http2(tenant).ask(path, "{no JSON");
    expect(json.detail).toContain('no access to namespace "default"');
  });
});

test("every JSON body is scanned before it is parsed, also packed or in UTF-16", async () => {
  const client = (await tlsFixture()).http2();
  // Neither is JSON: a parser would report that first.
  const texts = { levels: "[".repeat(10_001), values: `[${"0,".repeat(250_001)}` };
  for (const { operation } of everyRoute) {
    const { path, name, method, requestType, bodyBytesMax = Infinity } = operation;
    const isForm = requestType === "multipart/related";
    if (
      method ||
      (requestType && !isForm) ||
      ["health", "get", "remove", "metadata"].includes(name)
    )
      continue;
    for (const [what, text] of Object.entries(texts)) {
      if (2 * text.length > bodyBytesMax) continue;
      const body = isForm
        ? `${part("meta", text)}--b--\r\n`
        : Buffer.from(`\ufeff${text}`, "utf16le");
      const { json } = await client.ask(path, packed(body), { ...brotli, "x-fencing-token": "1" });
      expect(json.detail, path).toContain(what);
    }
  }
});

test("the scan finds the namespace wherever the chunks are cut", async () => {
  const bodies = fc.tuple(fc.jsonValue(), fc.string({ unit: "grapheme" }), fc.nat(40));
  const property = fc.property(bodies, ([other, namespace, size]) => {
    const seen: string[] = [];
    const onNamespace = (found: string): void => void seen.push(found);
    const outline = new JsonOutline({ code: "invalid_body", valuesMax: 1e6, onNamespace });
    const body = { a: "namespace", b: [{ namespace: '\\"' }, other], namespace, c: "d" };
    const bytes = Buffer.from(JSON.stringify(body));
    for (let at = 0; at < bytes.length; at += size + 1) {
      outline.add(bytes.subarray(at, at + size + 1));
    }
    expect(seen).toEqual([namespace]);
  });
  await fc.assert(property);
});

describe("a text that is too long is refused in every field", () => {
  const textsOf = (fields: object) =>
    rowsOf(fields).filter(
      // The state of a `replace` may be longer; one that is too large is sent back for a lease.
      ({ field, wire }) =>
        field.kind === "string" && !field.allowed && !(field.ownLimit && wire === "state"),
    );

  test("of a body, a URL or the headers", async () => {
    const client = (await tlsFixture()).http2();
    for (const { operation } of everyRoute) {
      const { path, method = "POST", request, requestType } = operation;
      for (const { wire, header, field } of textsOf(request)) {
        const isInUrl = header === undefined && (method !== "POST" || field.inQuery);
        const json = JSON.stringify(header || isInUrl ? {} : { [wire]: tooLong });
        const body = requestType === "multipart/related" ? `${part("meta", json)}--b--\r\n` : json;
        const headers = {
          ":method": method,
          "content-type": brotli["content-type"],
          "x-fencing-token": "1",
          ...(header && { [header]: tooLong }),
        };
        const target = `${path}?${isInUrl ? `${wire}=${tooLong}` : ""}&key=k`;
        const reply = await client.ask(target, body, headers);
        expect(reply.json.detail, `${path} ${wire}`).toMatch(/too long|must be 1 to 128/);
      }
    }
  });

  test("of a packet", async () => {
    const wire = await RawWebSocket.open((await tlsFixture()).url, presenting(user) as object);
    for (const [name, { form }] of webSocketRoutes) {
      for (const { wire: field } of textsOf(form.request)) {
        const { detail } = await wire.call(name, { [field]: tooLong });
        expect(detail, name).toContain(`"${field}" is far too long`);
      }
    }
  });

  test("of the items of a list, which has a limit too", async () => {
    const client = (await tlsFixture()).http2();
    const decide = (participants: object[]) => client.ask("/v1/txn/decide", { participants });
    expect((await decide([{ namespace: "a", key: tooLong }])).json.error).toBe("invalid_key");
    expect((await decide(Array(10_001).fill({}))).json.detail).toContain("10000 items");
  });
});

test("long requests within the limits work", async () => {
  const client = (await tlsFixture()).http2(presenting(await ca.client({ default: "rw" })));
  const value = 'é,[{"'.repeat(300_000);
  const mutations = [`/a='${value}'`, ...Array(9_999).fill("/n++")];
  const headers = { ...(await leaseOf(client)), "x-lockd-release": "commit" };
  const mutated = await client.ask("/v1/mutate?key=k", { mutations, namespace: "" }, headers);
  expect(mutated.json.bytes).toBe(Buffer.byteLength(JSON.stringify({ a: value, n: 9_999 })));
  const any = Array.from({ length: 200_000 }, (_, at) => String(at));
  const found = await client.ask("/v1/query", { selector: { in: { field: "/n", any } } });
  expect(found.json.keys).toEqual(["k"]);
});

test.each([
  ["missing_key", "", {}],
  ["missing_lease", "&key=k", {}],
  ["missing_txn", "&key=k", { "x-lease-id": "l" }],
  ["missing_fencing_token", "&key=k", { "x-lease-id": "l", "x-txn-id": "t" }],
])("a long mutate gets %s before the rest is read", async (error, search, headers) => {
  const client = (await tlsFixture()).http2();
  const path = `/v1/mutate?namespace=default${search}`;
  const announced = client.begin(path, { ...headers, "content-length": 9e7 });
  expect((await until(() => announced.json)).error).toBe(error);
  const streamed = client.begin(path, headers);
  streamed.stream.write(`{"mutations":["/a=${"x".repeat(limits.bodyBytesMaxDefault)}`);
  expect((await until(() => streamed.json)).error).toBe(error);
});

test("a mutate obeys json-max, whatever its result", async () => {
  const fixture = await tlsFixture({ jsonBytesMax: 1_000 });
  const client = fixture.http2();
  const early = await beforeTheEnd(client, "/v1/mutate?key=k", " ".repeat(1_001));
  expect(early.error).toBe("document_too_large");
  const wire = await RawWebSocket.open(fixture.url, presenting(user) as object);
  const mutations = Array(300).fill("/a=1");
  expect((await wire.call("mutate", { key: "k", mutations })).error).toBe("document_too_large");
});

test.each([
  ["many parameters", "a&".repeat(40_001), "malformed_request"],
  ["many malformed parameters", "%&".repeat(102), "malformed_request"],
  ["a deep selector", `selector=${"[".repeat(10_001)}${"]".repeat(10_001)}`, "invalid_selector"],
])("a URL with %s is refused", async (_, search, error) => {
  const { json } = await (await tlsFixture()).http2().ask(`/v1/query?${search}`);
  expect(json).toEqual({ error, detail: expect.stringContaining("more than") });
});

test.each([
  ["numbers", `{"x":[${"1e999,".repeat(10_001)}1]}`],
  ["listed values", `{"in":{"field":"/a","any":"${"a|".repeat(250_001)}"}}`],
  ["path segments", `{"or":[${`{"exists":"${"/a".repeat(9_000)}"},`.repeat(30)}{}]}`],
])("a selector with too many %s is refused", async (what, selector) => {
  const { json } = await (await tlsFixture()).http2().ask("/v1/query", `{"selector":${selector}}`);
  expect(json).toEqual({ error: "invalid_selector", detail: expect.stringContaining(what) });
});

test.each([
  ["blocks inside blocks", `${"/a{".repeat(99)}/b=${"x".repeat(200_000)}${"}".repeat(99)}`],
  ["commas and newlines", `/a{${",".repeat(100_001)}/b=1}`],
  ["too long a path", `/${"~0".repeat(40_000)}=1`],
])("a mutation is refused for %s", async (what, mutation) => {
  const client = (await tlsFixture()).http2();
  const body = { mutations: [mutation] };
  const { json } = await client.ask("/v1/mutate?key=k", body, await leaseOf(client));
  expect(json).toEqual({ error: "invalid_mutations", detail: expect.stringContaining(what) });
});

describe("the bodies of one certificate together", () => {
  function exchangeOf(identity: string) {
    const response = Object.assign(new EventEmitter(), { destroyed: false });
    return { caller: { identity }, response } as unknown as Exchange & { response: EventEmitter };
  }

  test("have a limit of memory, until their responses are over", () => {
    const third = 128 * 1024 * 1024;
    const exchanges = ["a", "a", "a", "b"].map(exchangeOf);
    for (const exchange of exchanges) new BodyReservation(exchange).growTo(1).growTo(third);
    expect(() => new BodyReservation(exchangeOf("a")).growTo(1)).toThrow("overloaded");
    for (const { response } of exchanges) response.emit("close");
    const later = exchangeOf("a");
    new BodyReservation(later).growTo(3 * third);
    later.response.emit("close");
  });

  test("wait for a Brotli decoder, and hold up no other certificate", async () => {
    const fixture = await tlsFixture();
    const slow = fixture.http2();
    const other = fixture.http2(tenant);
    const body = packed('{"namespace":"own"}');
    const unfinished = Array.from({ length: 8 }, () => slow.begin("/v1/query", brotli));
    for (const { stream } of unfinished) stream.write(body.subarray(0, 1));
    const waiting = Array.from({ length: 20 }, () => slow.send("/v1/query", body, brotli));
    await slow.ask("/healthz");
    expect((await other.ask("/v1/query", body, brotli)).status).toBe(200);
    expect(waiting.filter(({ text }) => text !== "")).toEqual([]);
    unfinished[0]?.stream.destroy();
    for (const call of waiting) expect((await call.closed).status).toBe(200);
  });
});

test("the unknown parts of an enqueue have a limit together", async () => {
  const form = `${part("other", "x".repeat(1024 * 1024)).repeat(5)}--b--\r\n`;
  const client = (await tlsFixture()).http2();
  const { json } = await client.ask("/v1/queue/enqueue?queue=q", packed(form), brotli);
  expect(json.error).toBe("multipart_error");
});

describe("on the WebSocket", () => {
  const open = async () => RawWebSocket.open((await tlsFixture()).url, presenting(user) as object);

  test.each([
    ["values", [[1, "describe", { x: Array(messageValuesMax).fill(0) }]]],
    ["calls", Array.from({ length: messageCallsMax + 1 }, (_, at) => [at + 1, "x"])],
  ])("a message with too many %s closes the connection without a response", async (_, frames) => {
    const wire = await open();
    wire.socket.send(JSON.stringify(frames));
    await until(() => wire.of(1).length > 0 || wire.socket.readyState === wire.socket.CLOSED);
    expect(wire.of(1)).toEqual([]);
    expect(await wire.closed).toBe(1002);
  });

  test("reading goes on after a turn that was full", async () => {
    const wire = await open();
    const padded = (id: number) => `[[${id},"describe",{"key":"k"}]${" ".repeat(70_000)}]`;
    for (let id = 1; id <= 20; id += 1) wire.socket.send(padded(id));
    expect((await wire.answer(20)).key).toBe("k");
  });

  test("a list may be text, as in a URL, and a context may be anything", async () => {
    const wire = await open();
    expect((await wire.call("x.overview", { namespaces: "a,b" })).mode).toBe("server");
    const context = { exact_seconds: { toString: 1 } };
    expect((await wire.call("describe", { key: "k" }, context)).error).toBe("invalid_body");
  });
});
