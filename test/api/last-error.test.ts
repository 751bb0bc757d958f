/** Whatever a handler throws can be stored as the last error of its message. */
import { describe, expect, test } from "vitest";
import { failure } from "../../src/api/errors.ts";
import { printJson } from "../../src/api/json-text.ts";
import { beginningOf, errorInfo, lastErrorOf } from "../../src/api/last-error.ts";

const bytesMax = 16 * 1024;
const sizeOf = (value: unknown): number => Buffer.byteLength(printJson(value));

test("a short error is kept as it is; null and undefined are no error", () => {
  const given = { message: "no", list: [1, { a: null }] };
  expect(lastErrorOf(given)).toBe(given);
  expect(lastErrorOf("no")).toBe("no");
  expect([lastErrorOf(undefined), lastErrorOf(null)]).toEqual([undefined, undefined]);
  expect(lastErrorOf(new Error("no"))).toEqual({ message: "no" });
  expect(lastErrorOf(failure("cas_mismatch", "no"))).toMatchObject({ code: "cas_mismatch" });
});

describe("a long error is truncated and marked", () => {
  test("only its strings are cut, at character boundaries", () => {
    const cut = lastErrorOf({ detail: `x${"🤖".repeat(20_000)}`, status: 502 });
    expect(cut).toEqual({
      detail: expect.stringMatching(/^x(🤖)+… \(cut from 40001 characters\)$/u),
      status: 502,
    });
    expect(sizeOf(cut)).toBeLessThanOrEqual(bytesMax);
  });

  test.each([
    ["a text", "<td>".repeat(50_000)],
    ["control characters, which are six bytes each", { message: "\u0001".repeat(50_000) }],
    ["many texts", Array.from({ length: 100 }, () => "x".repeat(1_000))],
    ["many parts", Array.from({ length: 20_000 }, (_, at) => at)],
    ["an error", new Error("x".repeat(100_000))],
  ])("%s", (_what, given) => {
    const cut = lastErrorOf(given);
    expect(sizeOf(cut)).toBeLessThanOrEqual(bytesMax);
    expect(printJson(cut)).toContain("… (cut from ");
  });
});

describe("an error that cannot be serialized", () => {
  const circle: Record<string, unknown> = {};
  circle.self = circle;
  const deep = JSON.parse(`${"[".repeat(100_000)}${"]".repeat(100_000)}`) as unknown;
  const angry = new Error("x");
  Object.defineProperty(angry, "message", {
    get() {
      throw new Error("not even that");
    },
  });

  test.each([
    ["a circle", circle],
    ["a bigint", { n: 1n }],
    ["nested too deep", deep],
    ["a function", () => {}],
    ["a symbol", Symbol("s")],
    ["no prototype", Object.assign(Object.create(null), { n: 1n })],
    ["an error whose message throws", angry],
  ])("%s still gets a message", (_what, given) => {
    expect(lastErrorOf(given)).toEqual({ message: expect.any(String) });
    expect(errorInfo(given)).toEqual({ message: expect.any(String) });
  });
});

test("a truncated text never ends in half an emoji", () => {
  expect([beginningOf("a🤖b", 2), beginningOf("a🤖b", 3), beginningOf("a", 2)]).toEqual([
    "a",
    "a🤖",
    "a",
  ]);
});
