import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { openApiFile, openApiText } from "../../scripts/openapi.ts";
import { everyRoute } from "../../src/server/router.ts";
import { call } from "../server/raw-http.ts";
import { Fleet } from "../support/fleet.ts";

type Fields = Readonly<Record<string, unknown>>;

interface Call {
  readonly operationId?: string;
  readonly summary?: string;
}

const file = readFileSync(openApiFile, "utf8");
const { paths } = JSON.parse(file) as { readonly paths: Readonly<Record<string, Fields>> };
const calls = Object.values(paths).flatMap((path) => Object.values(path) as Call[]);

test("docs/reference/openapi.json is up to date (npm run docs)", () => {
  expect(openApiText()).toBe(file);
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
