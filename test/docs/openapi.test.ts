import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { openApiFile, openApiText } from "../../scripts/openapi.ts";
import { call } from "../server/raw-http.ts";
import { Fleet } from "../support/fleet.ts";
import { everyRoute } from "../support/routes.ts";

type Fields = Readonly<Record<string, unknown>>;

interface Call {
  readonly operationId?: string;
  readonly summary?: string;
  readonly requestBody?: object;
}

const file = readFileSync(openApiFile, "utf8");
const { paths, components } = JSON.parse(file) as {
  readonly paths: Readonly<Record<string, Fields>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
};
const calls = Object.values(paths).flatMap((path) => Object.values(path) as Call[]);

test("docs/reference/openapi.json is up to date (npm run docs)", async () => {
  expect(await openApiText()).toBe(file);
});

test("it has every route of the server, and a line about each", () => {
  const served = everyRoute.map(({ operation }) => operation.path);
  expect(Object.keys(paths).sort()).toEqual([...new Set(served)].sort());
  expect(calls.filter(({ summary = "" }) => summary === "")).toEqual([]);
  const ids = calls.map(({ operationId }) => operationId);
  expect(new Set(ids).size).toBe(ids.length);
});

test("the owner of a store and its standby both serve it", async (context) => {
  const fleet = new Fleet(context);
  for (const { url } of [await fleet.start(), await fleet.start()]) {
    const { status, headers, text } = await call(`${url}/openapi.json`);
    expect([status, headers["content-type"]]).toEqual([200, "application/json"]);
    expect(text).toBe(file);
  }
});

interface Schema {
  readonly $ref?: string;
  readonly type?: string;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
}

/** Where a value differs from its schema. A field that the schema lacks counts too. */
function faultsOf(value: unknown, schema: Schema, at: string): string[] {
  const named = components.schemas[schema.$ref?.split("/").at(-1) ?? ""];
  const { type, required = [], properties, items = {} } = named ?? schema;
  const actual = Array.isArray(value)
    ? "array"
    : Number.isInteger(value)
      ? "integer"
      : typeof value;
  if (type !== undefined && type !== actual) return [`${at} is not of type ${type}`];
  if (Array.isArray(value)) return value.flatMap((item) => faultsOf(item, items, at));
  if (properties === undefined) return [];
  const fields = value as Fields;
  return [
    ...required.filter((name) => !(name in fields)).map((name) => `${at}.${name} is missing`),
    ...Object.entries(fields).flatMap(([name, field]) => {
      const own = properties[name];
      return own ? faultsOf(field, own, `${at}.${name}`) : [`${at}.${name} is not described`];
    }),
  ];
}

test("the schemas describe every field of the recorded examples", () => {
  const checked: string[][] = [];
  for (const one of calls) {
    JSON.stringify(one, (_name, node) => {
      if (node?.example === undefined) return node;
      checked.push(faultsOf(node.example, node.schema, one.operationId ?? ""));
      return undefined;
    });
  }
  expect(checked.length).toBeGreaterThan(50);
  expect(checked.flat()).toEqual([]);
});

test("descriptions name no identifier of the source", () => {
  const found: string[] = [];
  JSON.parse(file, (name, value) => {
    if (typeof value !== "string" || !/^(description|summary)$/.test(name)) return value;
    found.push(...(value.match(/(?<![/\w])([a-z]+[A-Z][a-z]\w*|[A-Z]\w+\.[a-z]\w+)/g) ?? []));
    return value;
  });
  expect(found).toEqual([]);
});

// A generator invents a name for an unnamed object, and may replace another class with it.
test("every JSON response with fields, and every such request body, has a named schema", () => {
  const unnamed = /"application\/json":\{"schema":\{"type":"object","properties"/;
  const inline = calls.filter(
    ({ requestBody, ...rest }) =>
      JSON.stringify(requestBody ?? {}).includes('"properties"') ||
      unnamed.test(JSON.stringify(rest)),
  );
  expect(inline.map(({ operationId }) => operationId)).toEqual([]);
});

test("the server takes an upload whose parts have the schema's names", async (context) => {
  const { properties = {} } = components.schemas.QueuesEnqueueFilesBody ?? {};
  const body = new FormData();
  for (const [name, { type }] of Object.entries(properties)) {
    body.append(name, type === "string" ? new Blob(["a letter"]) : '{"queue":"mail"}');
  }
  const { url } = await new Fleet(context).start();
  const response = await fetch(`${url}/v1/queue/enqueue`, { method: "POST", body });
  expect(await response.json()).toMatchObject({ queue: "mail", payload_bytes: 8 });
});

test("every integer has 64 bits, which tokens and times in milliseconds need", () => {
  const formats = new Set<unknown>();
  JSON.parse(file, (_name, value) => {
    if (value?.type === "integer") formats.add(value.format);
    return value;
  });
  expect([...formats]).toEqual(["int64"]);
});
