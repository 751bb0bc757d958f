/** Pass-through JSON comes out exactly as it went in. */

import { describe, expect, test } from "vitest";
import {
  JsonText,
  mapStrings,
  parseJson,
  parsePassThrough,
  plainJson,
  printJson,
} from "../../src/api/json-text.ts";
import { fc } from "../support/seeded-fc.ts";

const delicate = [
  "1470944601309528072",
  "1.10",
  "1e400",
  "-0",
  "0.1000000000000000055511151231257827",
  '{"10":1,"9":2}',
  '{"a":1,"a":2}',
  '{"__proto__":1}',
  '["\\u00fc\\/"]',
  "[[1.0]]",
];

describe("one value", () => {
  test.each(delicate)("%s is printed as it was written", (text) => {
    expect(printJson(parsePassThrough(text))).toBe(text);
    expect(printJson({ a: [{ b: parsePassThrough(text) }], c: 1, d: undefined })).toBe(
      `{"a":[{"b":${text}}],"c":1}`,
    );
    expect(plainJson(parsePassThrough(text))).toEqual(JSON.parse(text));
  });

  test("values that JavaScript preserves stay plain, and so do all strings", () => {
    expect(parsePassThrough(' { "a" : [ 1, "x y" ] } ')).toEqual({ a: [1, "x y"] });
    expect(parsePassThrough('"M\\u00fcller"')).toBe("Müller");
    expect(() => parsePassThrough("{")).toThrow(SyntaxError);
  });
});

describe("fields of a larger value", () => {
  const names = ["free", "e"];
  /** Any JSON, spelled with white space and delicate values in it. */
  const { tree } = fc.letrec<{ tree: string }>((tie) => ({
    tree: fc.oneof(
      { depthSize: "small" },
      fc.constantFrom(...delicate),
      fc.string().map((text) => JSON.stringify(text)),
      fc.array(tie("tree"), { maxLength: 3 }).map((items) => `[${items.join(" , ")}]`),
      fc
        .array(fc.tuple(fc.constantFrom("free", "e", "x", 'y\\"free'), tie("tree")), {
          maxLength: 3,
        })
        .map((members) => `{${members.map(([name, one]) => `"${name}" :\n${one}`).join(", ")}}`),
    ),
  }));

  test("named fields keep their spelling, whatever surrounds them", async () => {
    await fc.assert(
      fc.property(tree, tree, tree, (free, e, other) => {
        const text = `{"list":[{"free": ${free} ,"n":1}],"other":"free\\":1","e":${e}}`;
        const parsed = parseJson(text, names) as { list: [{ free: unknown }]; e: unknown };
        expect(parsed.list[0].free).toEqual(parsePassThrough(free));
        expect(parsed.e).toEqual(parsePassThrough(e));
        expect(parsed).toMatchObject({ list: [{ n: 1 }], other: 'free":1' });
        const around = parseJson(`{"x":${other}}`, ["nowhere"]);
        expect(around).toEqual(JSON.parse(`{"x":${other}}`));
      }),
    );
  });

  test("only values that JavaScript would change become JsonText", () => {
    const parsed = parseJson('{"free":{"a":1},"e":1.0}', names);
    expect(parsed).toEqual({ free: { a: 1 }, e: new JsonText("1.0") });
  });

  test("without names no field keeps its spelling, not even one with an empty name", () => {
    expect(parseJson('{"":1.0}', [])).toEqual({ "": 1 });
  });
});

describe("lone surrogates", () => {
  test("are printed as U+FFFD; pairs and backslashes stay as they are", () => {
    expect(printJson({ "\ud83e": "a🤖\ud83e" })).toBe('{"\ufffd":"a🤖\ufffd"}');
    expect(printJson("\\ud83e")).toBe('"\\\\ud83e"');
    const escaped = '{"n":1.0,"a":"\\ud83e\\udd16 \\udd16"}';
    expect(printJson(parsePassThrough(escaped))).toBe('{"n":1.0,"a":"\\ud83e\\udd16 \ufffd"}');
  });

  test("mapStrings changes strings in place and leaves numbers alone", () => {
    const json = '{"a":1.10,"b\\"":["x","\\\\"]}';
    expect(mapStrings(json, (text) => `${text}!`)).toBe('{"a!":1.10,"b\\"!":["x!","\\\\!"]}');
  });
});
