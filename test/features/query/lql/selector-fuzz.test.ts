import { describe, expect, it, test } from "vitest";
import { LockdApiError, LqlSyntaxError } from "../../../../src/api/errors.ts";
import {
  compileSelector,
  type Matcher,
} from "../../../../src/features/query/lql/match/compile-selector.ts";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import { selectorOfParameters } from "../../../../src/features/query/lql/selector/selector-parameters.ts";
import { printSelector } from "../../../support/print-selector.ts";
import { fc } from "../../../support/seeded-fc.ts";
import { documents, selectors } from "./arbitrary-selectors.ts";
import { finishes, hugeSize } from "./not-quadratic.ts";

/** Passes if `run` returns or throws one of lockd's own errors. */
function settles(run: () => unknown): void {
  try {
    run();
  } catch (error) {
    if (!(error instanceof LqlSyntaxError || error instanceof LockdApiError)) throw error;
    if (error instanceof LqlSyntaxError) expect(error.position).toBeGreaterThanOrEqual(0);
  }
}

const pieces = fc.constantFrom(
  ..."/ a b = == != > < { } \" ' \\ , | . [] * ... 1 1e9 -0 eq in exists range date contains".split(
    " ",
  ),
  "and.",
  "or.0.",
  "not.",
  "eq{f=/a,v=",
  "\n",
  " ",
  "field=",
  "any=",
  "2025-03-01",
);

describe("arbitrary input", () => {
  it("fails on selector texts only with lockd's own errors", async () => {
    const texts = fc.oneof(
      fc.array(pieces, { maxLength: 14 }).map((parts) => parts.join("")),
      fc.string({ unit: "binary" }),
    );
    await fc.assert(
      fc.property(texts, (text) => {
        settles(() => printSelector(checkSelector(parseSelector(text))));
        settles(() => selectorOfParameters([[text, ""]]));
      }),
      { numRuns: 1_500 },
    );
  });

  it("fails on any JSON value only with lockd's own errors", async () => {
    const key = fc.constantFrom("and", "or", "not", "eq", "in", "range", "field", "any", "value");
    const json = fc.object({ key, maxDepth: 5, withNullPrototype: true });
    await fc.assert(
      fc.property(json, (value) => settles(() => checkSelector(value))),
      { numRuns: 3_000 },
    );
  });

  it("never fails on documents, whatever they are", async () => {
    const broken = fc
      .tuple(documents, fc.nat(), fc.nat(), fc.constantFrom(...'"\\{}[],:0-etn\x00\xff'))
      .map(([document, at, length, byte]) => {
        const bytes = Buffer.from(document);
        const cut = bytes.subarray(0, bytes.length - (length % 4));
        if (cut.length > 0) cut[at % cut.length] = byte.charCodeAt(0);
        return cut;
      });
    const anything = fc.oneof(
      broken,
      fc.uint8Array({ maxLength: 40 }).map((a) => Buffer.from(a)),
    );
    await fc.assert(
      fc.property(selectors, anything, (json, bytes) => {
        const matcher = compileSelector(checkSelector(json), { nowMs: 0 });
        const whole = matcher.matches(bytes);
        const match = matcher.start();
        for (const byte of bytes) match.push(Uint8Array.of(byte));
        // Broken input may be noticed at another place, but an answer is a boolean.
        expect([typeof whole, typeof match.end()]).toEqual(["boolean", "boolean"]);
      }),
      { numRuns: 1_500 },
    );
  });

  test.each([
    "{",
    "}",
    "[",
    "",
    " ",
    '{"a"',
    '{"a":',
    '{"a":1',
    '{"a":1,',
    '{"a":"',
    '{"a":"\\',
    '{"a":tru',
  ])("%j is not a JSON object and matches nothing", (document) => {
    for (const text of ["/a=1", "/a!=1", "exists{/a/b}"]) {
      const known = text === "/a=1" && document.startsWith('{"a":1');
      const matcher = compileSelector(checkSelector(parseSelector(text)), { nowMs: 0 });
      expect(matcher.matches(Buffer.from(document))).toBe(known);
    }
  });
});

/** The number of clauses is limited, so only long ones make a huge text. */
const manyClauses = (n: number, head: (i: number) => string): string =>
  Array.from({ length: n / 64 }, (_, i) => `${head(i)},v=${"x".repeat(400)}}`).join();

const repeatedTexts: readonly (readonly [string, (n: number) => string])[] = [
  ["quotes", (n) => `/a=${'"'.repeat(2 * n)}`],
  ["open quotes", (n) => "'\"".repeat(n)],
  ["backslashes", (n) => `/a=${"\\".repeat(n)}`],
  ["braces", (n) => `${"{".repeat(n)}${"}".repeat(n)}`],
  ["commas", (n) => ",".repeat(n)],
  ["blanks", (n) => `${" ".repeat(n)}/a=1${" ".repeat(n)}`],
  ["blanks in a body", (n) => `eq{${" ".repeat(n)}f=/a${" ".repeat(n)}v=1${" ".repeat(n)}`],
  ["links", (n) => `${"not.".repeat(n)}exists{/a}`],
  ["dots", (n) => `${".".repeat(n)}eq{f=/a}`],
  ["slashes", (n) => `${"/".repeat(n)}=1`],
  ["brackets", (n) => `/a${"[]".repeat(n)}=1`],
  ["list bars", (n) => `in{f=/a,any=${"x|".repeat(n)}}`],
  ["digits", (n) => `/a=${"1".repeat(n)}`],
  ["zeros", (n) => `/a=0.${"0".repeat(n)}1`],
  ["exponents", (n) => `/a=1e${"9".repeat(n)}`],
  ["escapes", (n) => `/a="${'\\"'.repeat(n)}"`],
  ["members", (n) => `eq{f=/a${",v=1".repeat(n)}}`],
  ["slots", (n) => manyClauses(n, () => "and.0.eq{f=/a")],
  ["clauses", (n) => manyClauses(n, (i) => `or.eq{f=/a${i}`)],
];

describe("work is not quadratic in the size", () => {
  test.each(repeatedTexts)("of selector texts: %s", (_name, text) => {
    const input = text(hugeSize);
    finishes(() => settles(() => printSelector(checkSelector(parseSelector(input)))));
  });

  const selectorTexts = ["/a=1", "/.../a/*/.../b=1", "icontains{f=/...,v=needle}", "/...>1"];
  const repeatedDocuments: readonly (readonly [string, (n: number) => string])[] = [
    ["brackets", (n) => `{"a":${"[".repeat(n)}`],
    ["nested objects", (n) => `{${'"a":{'.repeat(n / 4)}`],
    ["escaped quotes", (n) => `{"a":"${'\\"'.repeat(n)}"}`],
    ["backslashes", (n) => `{"a":"${"\\\\".repeat(n)}"}`],
    ["digits", (n) => `{"a":${"1".repeat(n)}}`],
    ["exponents", (n) => `{"a":[${"1e999999999999999999,".repeat(n / 16)}1]}`],
    ["blanks", (n) => `{${" ".repeat(n)}"a"${" ".repeat(n)}:0${" ".repeat(n)}}`],
    ["members", (n) => `{${'"a":{"b":2},'.repeat(n / 8)}"z":0}`],
    ["elements", (n) => `{"a":[${"0,".repeat(n)}0]}`],
  ];

  for (const selector of selectorTexts) {
    const matcher = compileSelector(checkSelector(parseSelector(selector)), { nowMs: 0 });
    test.each(repeatedDocuments)(`of documents for ${selector}: %s`, (_name, document) => {
      const bytes = Buffer.from(document(hugeSize));
      finishes(() => matcher.matches(bytes));
    });
  }

  it("of documents in small pieces", () => {
    const matcher = compileSelector(checkSelector(parseSelector("contains{f=/a,v=x}")), {
      nowMs: 0,
    });
    const bytes = Buffer.from(`{"a":"${"a".repeat(hugeSize)}x"}`);
    expect(finishes(() => pushBytes(matcher, bytes))).toBe(true);
  });
});

it("stays correct when the cache of places overflows", () => {
  const text = `/.../a${"/*".repeat(18)}=1`;
  const matcher = compileSelector(checkSelector(parseSelector(text)), { nowMs: 0 });
  const others = manyShapes(1_500);
  expect(matcher.matches(Buffer.from(`{${others}}`))).toBe(false);
  const hit = `${'{"a":'.repeat(19)}1${"}".repeat(19)}`;
  expect(matcher.matches(Buffer.from(`{${others},"hit":${hit},${others}}`))).toBe(true);
});

function pushBytes(matcher: Matcher, bytes: Uint8Array): boolean {
  const match = matcher.start();
  for (let at = 0; at < bytes.length; at += 1) match.push(bytes.subarray(at, at + 1));
  return match.end();
}

/** Chains of twenty members, `a` or `b` by the bits of a counter. */
function manyShapes(count: number): string {
  return Array.from({ length: count }, (_, n) => {
    const bits = (n * 2_654_435_761) % 2 ** 20;
    const names = Array.from({ length: 20 }, (_, bit) => ((bits >> bit) & 1 ? "a" : "b"));
    return `"${n}":${names.map((name) => `{"${name}":`).join("")}0${"}".repeat(20)}`;
  }).join(",");
}
