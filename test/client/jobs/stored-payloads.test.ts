/** What is stored of a value: the defaults of a schema, and a warning for what JSON loses. */
import { randomUUID } from "node:crypto";
import { runInNewContext } from "node:vm";
import * as v from "valibot";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { defineQueue, type PayloadSchema } from "../../../src/index.ts";
import { queueFixture } from "../queue/queue-fixture.ts";

function site() {
  const warnings: unknown[] = [];
  const warn = (_event: string, fields?: object) => void warnings.push(Object(fields).message);
  const { client, clock } = queueFixture({ logger: { debug() {}, warn } });
  const stored = async (schema: PayloadSchema<unknown> | undefined, payload: unknown) => {
    await defineQueue(client, "q", { schema }).enqueue(payload);
    return await (await client.dequeue("q", { owner: "w" }))?.payload.json();
  };
  return { client, clock, warnings, stored };
}

describe("the defaults of a schema", () => {
  const key = z.uuid().default(() => randomUUID());
  const text = expect.any(String);
  const fillsInPlace: PayloadSchema<unknown> = {
    "~standard": {
      validate: (value) => ({
        value: Object.assign(value as object, { key: Object(value).key ?? randomUUID() }),
      }),
    },
  };

  test.each<[string, PayloadSchema<unknown>, unknown, unknown]>([
    ["beside a stripped field", z.object({ key }), { other: 1 }, { other: 1, key: text }],
    [
      "beside a transform",
      z.object({ key, n: z.number().transform((n) => 2 * n) }),
      { n: 1 },
      { n: 1, key: text },
    ],
    [
      "in a list",
      z.object({ all: z.array(z.strictObject({ key })) }),
      { all: [{}] },
      { all: [{ key: text }] },
    ],
    ["for a date", z.object({ at: z.coerce.date().default(() => new Date()) }), {}, { at: text }],
    [
      "without what a transform adds",
      z.object({ key }).transform((job) => ({ ...job, secret: 1n, plain: "p" })),
      {},
      { key: text },
    ],
    [
      "with valibot",
      v.object({ key: v.optional(v.string(), () => randomUUID()) }),
      {},
      { key: text },
    ],
    ["if the schema changes its input", fillsInPlace, {}, { key: text }],
  ])("are stored %s", async (_name, schema, payload, expected) => {
    const { stored, warnings } = site();
    const before = structuredClone(payload);
    expect(await stored(schema, payload)).toEqual(expected);
    expect([payload, warnings]).toEqual([before, []]);
  });

  test("are not looked for in bytes, and a getter that throws refuses nothing", async () => {
    const { stored } = site();
    const bytes = z.looseObject({ text: z.string() }).transform((job) => Buffer.from(job.text));
    expect(await stored(bytes, { text: "a" })).toEqual({ text: "a" });
    const lazy = z.object({}).transform(() => ({
      get db(): never {
        throw new Error("only at a worker");
      },
    }));
    expect(await stored(lazy, {})).toEqual({});
  });

  test("are not stored if that changes the output, and one that varies then warns", async () => {
    const { stored, warnings } = site();
    const cents = z
      .number()
      .default(1)
      .transform((euros) => 100 * euros);
    expect(await stored(z.object({ cents }), {})).toEqual({});
    expect(await stored(z.object({ at: z.date().default(new Date(0)) }), {})).toEqual({});
    expect(await stored(z.object({ cents, key }), {})).toEqual({ key: text });
    expect(warnings).toEqual([]);
    const renaming = z.object({ id: key }).transform(({ id }) => ({ key: id }));
    for (const _ of [1, 2]) expect(await stored(renaming, {})).toEqual({});
    expect(warnings).toEqual([
      expect.stringContaining("payload.key in queue default/q will differ"),
    ]);
  });
});

describe("data that JSON loses", () => {
  test.each([
    ["Set", "{}", new Set([1])],
    ["Map", "{}", runInNewContext("new Map([[1, 2]])")],
    ["Promise", "{}", Promise.resolve()],
    ["Error", "{}", { toJSON: () => new Error("no") }],
    ["NaN", "null", Number.NaN],
    ["Infinity", "null", -Infinity],
    ["invalid Date", "null", new Date("soon")],
  ])("%s is stored as %s, and warns with its path", async (kind, json, value) => {
    const { stored, warnings } = site();
    expect(await stored(undefined, { a: [0, value] })).toEqual({ a: [0, JSON.parse(json)] });
    expect(warnings).toEqual([
      `payload.a[1] in queue default/q is stored as ${json}, because JSON has no ${kind}`,
    ]);
  });

  test("nothing else warns", async () => {
    const { stored, warnings } = site();
    const list = Object.assign(new Set(), { toJSON: () => [] });
    const empty = [{}, [], Object.create(null), new (class {})(), Buffer.alloc(0)];
    await stored(undefined, [null, undefined, new Date(), new URL("a:b"), Object(1), list, empty]);
    expect(warnings).toEqual([]);
  });

  test("each kind warns once for each queue or namespace, in every way of storing", async () => {
    const { client, clock, warnings } = site();
    const lost = { "a\u001b": new Set(), b: new Set(), c: Number.NaN };
    await client.queues.setKeep("results", 60_000);
    const group = defineQueue(client, "results").work(() => lost);
    for (const key of ["k1", "k2"]) {
      await client.enqueue("plain", lost);
      await client.enqueueMany("plain", [{ payload: lost }], { namespace: "many" });
      await client.transaction((tx) => tx.enqueue("staged", lost));
      await client.schedules.add(key, { cron: "0 0 1 1 *", queue: "timed", payload: lost });
      await client.modify(key, () => lost);
      await client.withLease(key, (lease) => lease.save(lost), { namespace: "saved" });
      await client.enqueue("results", {});
      await clock.advance(0);
    }
    await group.stop();
    expect(warnings).toHaveLength(14);
    expect(warnings.join()).not.toContain("\u001b");
    expect(warnings.join("\n").match(/^\w+\.c in \w+ \S+/gm)).toEqual([
      "payload.c in queue default/plain",
      "payload.c in queue many/plain",
      "payload.c in queue default/staged",
      "payload.c in queue default/timed",
      "state.c in namespace default",
      "state.c in namespace saved",
      "result.c in queue default/results",
    ]);
  });

  test("a schema that wants a Date names the cure, unless the text is no date", async () => {
    const { stored } = site();
    await expect(stored(z.date(), new Date())).rejects.toThrow("z.coerce.date()");
    await expect(stored(v.date(), new Date())).rejects.toThrow("z.coerce.date()");
    await expect(stored(z.coerce.date(), "soon")).rejects.toThrow(/received Date$/);
  });
});
