/** Documents behind a proxy that passes no trailers: the cursor of the next page is not lost. */
import { expect, test } from "vitest";
import { LockdProtocolError } from "../../../../src/api/errors.ts";
import { ok } from "../../../support/scripted-server.ts";
import { failureOf, httpLockdAt, serve } from "./http-fixture.ts";

const rows = '{"ns":"default","key":"a","ver":1,"doc":{}}\n{"ns":"default","key":"b","doc":{}}\n';
const documents = ok(rows, {
  "content-type": "application/x-ndjson",
  "x-lockd-query-return": "documents",
});

function keysAnswer(keys: readonly string[], cursor: string) {
  return ok(JSON.stringify({ namespace: "default", keys, cursor, metadata: {} }), {
    "content-type": "application/json",
    "x-lockd-query-return": "keys",
  });
}

async function readAll(url: string) {
  const page = await httpLockdAt(url).queries.documents({ selector: undefined, limit: 2 });
  const keys: string[] = [];
  for await (const { key } of page) keys.push(key);
  return { keys, end: page.end };
}

test("the cursor comes from the keys of the same page", async () => {
  const server = await serve([documents, keysAnswer(["a", "b"], "scanv1:Yg")]);
  const { keys, end } = await readAll(server.url);
  expect([keys, end?.cursor]).toEqual([["a", "b"], "scanv1:Yg"]);
  expect(server.requests).toHaveLength(2);
});

test("a page that has changed meanwhile is an error, not the last page", async () => {
  const server = await serve([documents, keysAnswer(["a", "aa"], "scanv1:YWE")]);
  expect(await failureOf(readAll(server.url))).toBeInstanceOf(LockdProtocolError);
});
