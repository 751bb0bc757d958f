/** The server needs exactly the fields that the OpenAPI file requires, and sends those too. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, type TestContext, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { Fleet } from "../support/fleet.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { startRealServer } from "../support/real-server.ts";

type Json = Record<string, unknown>;

interface Schema {
  readonly $ref?: string;
  readonly type?: string;
  readonly enum?: readonly string[];
  readonly items?: Schema;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
}

interface Field {
  readonly name: string;
  readonly in: string;
  readonly required?: boolean;
  readonly schema: Schema;
}

interface Body {
  readonly content?: Readonly<Record<string, { readonly schema: Schema }>>;
}

interface Call {
  readonly operationId: string;
  readonly parameters?: readonly Field[];
  readonly requestBody?: Body;
  readonly responses: Readonly<Record<string, Body>>;
}

const file = path.join(import.meta.dirname, "../../docs/reference/openapi.json");
const { paths, components } = JSON.parse(readFileSync(file, "utf8")) as {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Call>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
};

const calls = Object.entries(paths).flatMap(([route, methods]) =>
  Object.entries(methods).map(([method, call]) => ({ route, method, ...call })),
);

/** Where a call needs one of several fields, which no `required` list can say. */
const oneOfSeveral: Readonly<Record<string, readonly string[]>> = {
  "keys.get": ["public"],
  "attachments.list": ["public"],
  "attachments.retrieve": ["public", "name"],
  "attachments.delete": ["name"],
  "queues.enqueue": ["payload"],
  "queues.cancel": ["message_id"],
  "queues.retry": ["all"],
  "queues.redrive": ["all"],
  "queues.purge": ["all"],
  "queries.setNamespaceConfig": ["keys"],
};

/** For the fields that do not take just any value of their type. */
const samples: Json = {
  cron: "@daily",
  id: "0123456789abcdef",
  idempotency_key: "0123456789abcdef",
  config: {
    cluster_id: "a",
    epoch: 1,
    islands: ["a"],
    voters: [{ store_id: "a", backend_hash: "a" }],
  },
  keys: "exact",
  kind: "key",
  mutations: ["/a=1"],
  serials: ["ab"],
};

const json = { "content-type": "application/json" };

const resolved = (schema: Schema = {}): Schema =>
  components.schemas[schema.$ref?.split("/").at(-1) ?? ""] ?? schema;

function sampleOf(name: string, reference: Schema | undefined, known: Json): unknown {
  const schema = resolved(reference);
  const wire = name.replace(/^X-/, "").replaceAll("-", "_").toLowerCase();
  const given = schema.enum?.[0] ?? known[wire];
  if (given !== undefined) return given;
  if (schema.type === "array") return [sampleOf("", schema.items, known)];
  if (schema.type !== "object") return { integer: 1, boolean: true }[schema.type ?? ""] ?? "a";
  const { required = [], properties = {} } = schema;
  return Object.fromEntries(required.map((one) => [one, sampleOf(one, properties[one], known)]));
}

/** The required fields that a response lacks, at any depth. */
function missingIn(value: unknown, reference: Schema | undefined): string[] {
  const { required = [], properties = {}, items } = resolved(reference);
  if (Array.isArray(value)) return value.flatMap((item) => missingIn(item, items));
  if (typeof value !== "object" || value === null) return [];
  const nested = Object.entries(value).flatMap(([name, one]) => missingIn(one, properties[name]));
  return [...required.filter((name) => !(name in value)), ...nested];
}

function fieldsOf({ parameters = [], requestBody }: Call): Field[] {
  const { properties = {}, required } = resolved(
    requestBody?.content?.["application/json"]?.schema,
  );
  const inBody = Object.entries(properties).map(([name, schema]) => ({
    name,
    schema,
    in: "body",
    required: required?.includes(name) === true,
  }));
  return [...inBody, ...parameters];
}

/** A server with a held key, a delivered message and a ready one; and the values that name them. */
async function prepared(call: Call): Promise<{ url: string; known: Json }> {
  const { url, stop } = await startRealServer({ clock: new ManualClock() });
  onTestFinished(() => stop());
  const post = async (verb: string, body: Json) => {
    const reply = await fetch(`${url}/v1/${verb}`, {
      method: "POST",
      headers: json,
      body: JSON.stringify(body),
    });
    return (await reply.json()) as Json;
  };
  const lease = await post("acquire", { key: "held", owner: "a" });
  for (const payload of [1, 2]) await post("queue/enqueue", { queue: "a", payload });
  const { messages } = await post("queue/dequeue", {
    queue: "a",
    owner: "a",
    format: "json",
    wait_seconds: -1,
  });
  const [{ receipt }] = messages as [{ receipt: Json }];
  const own = call.operationId.startsWith("queues.") ? receipt : lease;
  const key = /acquire|awaitSlot/.test(call.operationId) ? "free" : "held";
  const state = call.operationId === "keys.replace" ? "{}" : "commit";
  return { url, known: { ...samples, ...own, key, state } };
}

/** An island by itself. Every endpoint that a request names is its own. */
async function island(context: TestContext): Promise<{ url: string; known: Json }> {
  const listen = `127.0.0.1:${await freePort()}`;
  const { url } = await new Fleet(context).start({ listen, self: `http://${listen}` });
  const endpoints = { endpoint: url, self_endpoint: url, candidate_endpoint: url };
  return { url, known: { ...samples, ...endpoints } };
}

test.for(calls)("$operationId", async ({ route, method, ...call }, context) => {
  const isOfIslands = /^(cluster|islands)\./.test(call.operationId);
  const { url, known } = await (isOfIslands ? island(context) : prepared(call));
  const ask = async (fields: readonly Field[]): Promise<string> => {
    const at = (place: string) =>
      Object.fromEntries(
        fields
          .filter((one) => one.in === place)
          .map(({ name, schema }) => [name, sampleOf(name, schema, known) as string]),
      );
    const reply = await fetch(`${url}${route}?${new URLSearchParams(at("query"))}`, {
      method: method.toUpperCase(),
      headers: { ...json, ...at("header") },
      body: call.requestBody === undefined ? null : JSON.stringify(at("body")),
    });
    const schema = call.responses[200]?.content?.["application/json"]?.schema;
    if (
      reply.status === 200 &&
      schema &&
      /^application\/json/.test(reply.headers.get("content-type") ?? "")
    ) {
      expect(missingIn(await reply.json(), schema)).toEqual([]);
      return "200";
    }
    // The response may be an endless stream.
    if (reply.ok) return `${reply.status}${(await reply.body?.cancel()) ?? ""}`;
    const { error, detail } = (await reply.json()) as Json;
    return `${reply.status} ${error}: ${detail}`;
  };
  const fields = fieldsOf(call);
  const required = fields.filter((one) => one.required);
  const chosen = fields.filter(({ name }) => oneOfSeveral[call.operationId]?.includes(name));
  const without: Record<string, string> = {};
  for (const field of required) {
    without[field.name] = await ask([...required.filter((one) => one !== field), ...chosen]);
  }
  const whole = await ask([...required, ...chosen]);
  // The samples name no island of this cluster.
  const fix = "mark the field as required in the operation table, or give it a sample";
  expect(whole, fix).not.toMatch(/^400 (?!invalid_voters)/);
  for (const [name, answer] of Object.entries(without)) {
    expect(answer, `without ${name}`).toMatch(/^4/);
    expect(answer, `without ${name}`).not.toBe(whole);
  }
});
