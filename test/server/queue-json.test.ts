/** Enqueue and dequeue with plain JSON bodies, beside the multipart forms. */
import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { plainPayloadBytesMax } from "../../src/server/endpoints/json-messages.ts";
import { bytesOf } from "../conformance/lockd-suite.ts";
import { Fleet } from "../support/fleet.ts";
import { startObservedServer } from "../support/observed-server.ts";
import { type RealServer, startRealServer } from "../support/real-server.ts";
import { delivery, longPayload, startScriptedQueues } from "../support/scripted-queues.ts";
import { until } from "../support/until.ts";
import { call } from "./raw-http.ts";
import { ca, tlsFixture } from "./tls/tls-fixture.ts";
import { presenting } from "./tls-clients.ts";

interface Message {
  readonly receipt: Readonly<Record<string, unknown>>;
  readonly payload?: unknown;
  readonly payload_base64?: string;
}

let server: RealServer;
beforeAll(async () => {
  server = await startRealServer({});
});
afterAll(() => server.stop());

const asJson = { "content-type": "application/json" };
const taking = { owner: "w", wait_seconds: -1, visibility_timeout_seconds: 600, format: "json" };

function post(verb: string, body: object | string, headers = {}, url = server.url) {
  const sent = typeof body === "string" || body instanceof Uint8Array ? body : JSON.stringify(body);
  return call(`${url}/v1/queue/${verb}`, { body: sent, headers: { ...asJson, ...headers } });
}

async function take(queue: string, more = {}, verb = "dequeue") {
  const { json, text } = await post(verb, { queue, ...taking, ...more });
  const messages = json.messages as readonly Message[];
  return { text, messages, message: messages[0] as Message };
}

let queues = 0;
const newQueue = () => `q${++queues}`;

const verbatim = '{"id": 12345678901234567890, "2":1.50,"1":[1e400, "\\u00e9é"]}';

test.each([
  [`"payload": ${verbatim} `, verbatim, "application/json"],
  ['"payload":null', "null", "application/json"],
  ['"payload":[],"payload_content_type":"application/ld+json"', "[]", "application/ld+json"],
  ['"payload":"gr\\u00fc\\u00df\\n"', "grüß\n", "application/octet-stream"],
  ['"payload":""', "", "application/octet-stream"],
  ['"payload":null,"payload_base64":"aGk="', "hi", "application/octet-stream"],
])("an enqueue with %s stores its bytes", async (fields, bytes, type) => {
  const queue = newQueue();
  expect((await post("enqueue", `{${fields},"queue":"${queue}"}`)).status).toBe(200);
  const [stored] = await server.lockd.queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
  expect(stored?.payloadContentType).toBe(type);
  expect((await bytesOf(stored?.payload ?? Buffer.from("none"))).toString()).toBe(bytes);
});

test.each([
  ["no payload", "{}", '"payload"'],
  ["no object", "null", '"payload"'],
  ["a misspelt field", '{"payload":1,"delay":5}', 'unknown field "delay"'],
  ["two payloads", '{"payload":1,"payload_base64":""}', "exclude each other"],
  ["bad base64", '{"payload_base64":"a b="}', "must be base64"],
  ["half an emoji", '{"payload":"\\ud83e"}', "surrogate"],
  ["Latin-1", Buffer.from('{"payload":"é"}', "latin1"), "UTF-8"],
  ["over 1 MiB", `{"payload":"${"x".repeat(1024 * 1024)}"}`, "multipart"],
  ["too many values", `{"payload":[${"0,".repeat(50_000)}0]}`, "multipart"],
])("an enqueue with %s is refused", async (_name, body, detail) => {
  const { json } = await post("enqueue?queue=refused", body);
  expect(json).toEqual({ error: "invalid_body", detail: expect.stringContaining(detail) });
});

const deep = `${"[".repeat(61)}${"]".repeat(61)}`;

test.each([
  ["JSON", "application/json; charset=utf-8", verbatim, verbatim],
  ["JSON of another type", "application/cloudevents+json", "false", "false"],
  ["JSON without its type", undefined, "{}", '"{}"'],
  ["a JSON string", "application/json", '"a"', '"\\"a\\""'],
  ["broken JSON", "application/json", '1,"a":2', '"1,\\"a\\":2"'],
  ["JSON after a byte-order mark", "application/json", "\ufeff1", '"\ufeff1"'],
  ["JSON with half an emoji", "application/json", '["\\ud83e"]', '"[\\"\\\\ud83e\\"]"'],
  ["deep JSON", "application/json", deep, `"${deep}"`],
  ["nothing", "application/json", "", '""'],
])("a dequeue returns %s unchanged", async (_name, payloadContentType, bytes, value) => {
  const queue = newQueue();
  await server.lockd.queues.enqueue({ queue, payloadContentType }, Buffer.from(bytes));
  const { text } = await take(queue);
  expect(text.slice(text.indexOf('"payload":'))).toBe(`"payload":${value}}]}\n`);
});

test("binary and large payloads come as base64, also within a page", async () => {
  const queue = newQueue();
  const binary = Buffer.from([0xff, 0]);
  const large = Buffer.from(randomBytes(plainPayloadBytesMax / 2 + 1).toString("hex"));
  for (const payload of [binary, large, Buffer.from("last")]) {
    await server.lockd.queues.enqueue({ queue }, payload);
  }
  const { messages } = await take(queue, { page_size: 3 });
  expect(messages.map((one) => one.payload)).toEqual([undefined, undefined, "last"]);
  expect(messages[0]?.payload_base64).toBe("/wA=");
  expect(messages[1]?.payload_base64 === large.toString("base64")).toBe(true);
});

test("a payload that is cut short breaks the response, and the rest is given back", async () => {
  const givenBack: string[] = [];
  let closed = 0;
  const payload = longPayload(plainPayloadBytesMax, { onClose: () => closed++ });
  const scripted = await startScriptedQueues({
    dequeue: async () => [
      delivery({ payload, payloadBytes: plainPayloadBytesMax + 1 }),
      delivery({ messageId: "second" }),
    ],
    giveBack: async ({ messageId }) => void givenBack.push(messageId),
  });
  onTestFinished(() => scripted.stop());
  await expect(post("dequeue", { queue: "q", ...taking }, {}, scripted.url)).rejects.toThrow();
  await until(() => expect([closed, givenBack]).toEqual([1, ["second"]]));
});

test.each(["dequeue", "dequeueWithState"])("the receipt of a %s settles it", async (verb) => {
  const queue = newQueue();
  const enqueue = () => post("enqueue", { queue, payload: 1, dedupe_key: "once" });
  expect((await enqueue()).json.duplicate).toBe(false);
  expect((await enqueue()).json.duplicate).toBe(true);
  const first = (await take(queue, {}, verb)).message.receipt;
  expect("state_lease_id" in first).toBe(verb === "dequeueWithState");
  const { meta_etag } = (await post("extend", first)).json;
  expect((await post("nack", { ...first, meta_etag })).json.requeued).toBe(true);
  const { receipt } = (await take(queue, {}, verb)).message;
  const ack = () => post("ack", receipt, { "x-idempotency-key": queue });
  expect([(await ack()).json.acked, (await ack()).json.acked]).toEqual([true, true]);
  expect((await post("dequeue", { queue, ...taking })).json.error).toBe("waiting");
});

test("only `format` selects JSON, and a wrong one takes no message", async () => {
  const queue = newQueue();
  await post("enqueue", { queue, payload: 1 });
  const refusal = async (verb: string, format: string) =>
    (await post(verb, { queue, ...taking, format })).json.detail;
  expect(await refusal("dequeue", "xml")).toContain("json or multipart");
  expect(await refusal("subscribe", "json")).toContain('unknown field "format"');
  const usual = { queue, ...taking, format: undefined };
  const { headers, text } = await post("dequeue", usual, { accept: "application/json" });
  expect(headers["content-type"]).toMatch(/^multipart\/related/);
  expect(text).toContain('"attempts":1');
  expect(text).not.toContain("receipt");
});

test("a dead letter can be read as JSON", async () => {
  const queue = newQueue();
  await post("enqueue", { queue, payload: { id: 7 }, max_attempts: 1 });
  const { receipt } = (await take(queue)).message;
  await post("nack", receipt);
  const body = JSON.stringify({ queue, message_id: receipt.message_id, format: "json" });
  await until(async () => {
    const { json } = await call(`${server.url}/v1/x/queue/dlq/show`, { body });
    expect(json).toMatchObject({ letter: { failure_attempts: 1, payload: { id: 7 } } });
  });
});

test("the same rights are needed as for multipart", async () => {
  const fixture = await tlsFixture();
  const client = fixture.http2(presenting(await ca.client({ in: "w", out: "r" })));
  const errors = async (verb: string, body: object) => {
    const ask = (namespace: string) =>
      client.ask(`/v1/queue/${verb}`, { namespace, queue: "q", ...body }, asJson);
    return [(await ask("in")).json.error, (await ask("out")).json.error];
  };
  expect(await errors("enqueue", { payload: 1 })).toEqual([undefined, "namespace_forbidden"]);
  await fixture.server.lockd.queues.enqueue({ namespace: "out", queue: "q" }, Buffer.from("x"));
  expect(await errors("dequeue", taking)).toEqual(["namespace_forbidden", undefined]);
});

test("a standby forwards both calls", async (context) => {
  const fleet = new Fleet(context);
  await fleet.start();
  const { url } = await fleet.start({ ha: "concurrent" });
  await post("enqueue", `{"queue":"q","payload":${verbatim}}`, {}, url);
  expect((await post("dequeue", { queue: "q", ...taking }, {}, url)).text).toContain(verbatim);
});

test("both calls are counted under their usual names", async () => {
  const observed = await startObservedServer();
  onTestFinished(() => observed.stop());
  await post("enqueue", { queue: "q", payload: 1 }, {}, observed.url);
  await post("dequeue", { queue: "q", ...taking }, {}, observed.url);
  for (const verb of ["enqueue", "dequeue"]) {
    const counted = new RegExp(`^lockd_\\w*${verb}\\w*_(total|count)\\{.*\\} 1$`, "m");
    await until(async () => expect(await observed.scrape()).toMatch(counted));
  }
});

test.each([
  [{ payload: { to: "ada" } }, 'field "payload" must be a string'],
  [{ payload: "x", delay_seconds: 5 }, 'unknown field "delay_seconds"'],
  [{}, 'field "messages.payload" is missing'],
  [{ payload: "x", priority: 500 }, "priority"],
])("the error for %j in a batch begins with its position", async (bad, reason) => {
  const body = JSON.stringify({ queue: newQueue(), messages: [{ payload: "good" }, bad] });
  const { json } = await call(`${server.url}/v1/x/queue/enqueue-many`, { body, headers: asJson });
  expect(json.detail).toContain(`messages[1]: ${reason}`);
});

test("stats counts the workers if a header asks for that", async () => {
  await post("enqueue", { queue: "counted", payload: "job" });
  await take("counted");
  const stats = (headers: object) => post("stats", { queue: "counted" }, headers);
  expect((await stats({ "x-lockd-with-workers": "true" })).json.workers).toBe(1);
  expect((await stats({})).json).not.toHaveProperty("workers");
});
