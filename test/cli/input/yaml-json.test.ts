/** States survive the round trip between YAML and JSON. */
import { describe, expect, test } from "vitest";
import { escapeControls } from "../../../src/api/control-characters.ts";
import { compactInput, formatState } from "../../../src/cli/state/state-format.ts";

async function json(yaml: string): Promise<string> {
  return Buffer.from(await compactInput(Buffer.from(yaml), "yaml", "f")).toString();
}

async function yaml(text: string): Promise<string> {
  return Buffer.from(await formatState(Buffer.from(text), "yaml")).toString();
}

const state = '{"id":1470944601309528072,"price":1.10,"10":1,"9":2,"n":[1e400,-0,{"t":"1\\n2"}]}';

test("numbers, names and their order survive both ways", async () => {
  const text = await yaml(state);
  expect(text).toBe(
    'id: 1470944601309528072\nprice: 1.10\n"10": 1\n"9": 2\n' +
      "n:\n  - 1e400\n  - -0\n  - t: |-\n      1\n      2\n",
  );
  expect(await json(text)).toBe(state);
  expect(await yaml('{"a":{},"b":[],"c":"true"}')).toBe('a: {}\nb: []\nc: "true"\n');
});

test("numbers in spellings that JSON lacks keep their digits", async () => {
  expect(await json("[+12345678901234567890.10, -.10000000000000000001, 1.e3, 00, 0x1f]")).toBe(
    "[12345678901234567890.10,-0.10000000000000000001,1e3,0,31]",
  );
  expect(await json("%YAML 1.1\n---\n010")).toBe("8");
});

test("a field named << is no merge; CR ends a line; hard spaces inside text stay", async () => {
  expect(await json(await yaml('{"<<":{"a":1}}'))).toBe('{"<<":{"a":1}}');
  expect(await json("# note\ra: 5\u00a0kg\rb: |\r  \u00a0c:\u00a0d\r")).toBe(
    '{"a":"5\u00a0kg","b":"\u00a0c:\u00a0d\\n"}',
  );
  expect(await json("null")).toBe("null");
});

describe("aliases", () => {
  test("expand to their anchor's value", async () => {
    const shared = "base: &b {x: 1, y: [2]}\nother: *b\n*b2 : 1\n";
    await expect(json(shared)).rejects.toThrow(/&b2/);
    expect(await json("base: &b {x: 1, y: [2]}\nother: *b\n")).toBe(
      '{"base":{"x":1,"y":[2]},"other":{"x":1,"y":[2]}}',
    );
  });

  test("are merged by <<, and the map's own fields win", async () => {
    const base = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\n";
    expect(await json(`${base}c:\n  <<: *a\n  x: 3\nd:\n  <<: [*a, *b]\n`)).toBe(
      '{"a":{"x":1,"y":1},"b":{"y":2,"z":2},"c":{"x":3,"y":1},"d":{"x":1,"y":1,"z":2}}',
    );
    expect(await json('"<<": 1')).toBe('{"<<":1}');
  });
});

const bomb = Array.from({ length: 9 }, (_, at) => {
  const before = at === 0 ? "x" : `*a${at - 1}`;
  return `a${at}: &a${at} [${Array.from({ length: 10 }, () => before).join(", ")}]`;
}).join("\n");

test.each([
  ["a: .inf", /no number .inf/],
  ["a: &a [*a]", /&a contains itself/],
  [bomb, /more than 10000 aliases/],
  ["? {a: 1}\n: 2", /name must be a text/],
  ["# nothing\n", /f is empty/],
  ["---\n", /f is empty/],
  ["a:\n\u00a0\u00a0b: 1", /line 2 has a no-break space/],
  ["a:\n  b:\u00a01", /line 2 has a no-break space/],
  ["a:\u00a01\nb: 2", /line 1 has a no-break space/],
  ["<<: 1", /merges maps only/],
  ["a: 1\na: 2", /not YAML: Map keys must be unique/],
])("%j is refused", async (text, message) => {
  await expect(json(text)).rejects.toThrow(message);
});

test.each([
  ["a long, indented first line", `  ${"word ".repeat(30)}\nnext\n`],
  ["CRLF and a line of one blank", `${"Dear Ada, ".repeat(5)}\r\n \nregards`],
  ["only blanks", " \n"],
  ["indentation", "   a\n# b"],
  ["indentation after an empty line", "\n ---\n..."],
  ["a no-break space", "\u00a0-\u00a0a"],
  ["a byte-order mark", "\ufeffid"],
  ["escapes that make it long", "a\u0085\u2028".repeat(100)],
])("a text with %s survives as a value and as a name", async (_, text) => {
  for (const value of [text, [text], { [text]: text }, { a: [{ [text]: { b: text } }] }]) {
    const given = JSON.stringify(value);
    const printed = escapeControls(await yaml(given), "\n\t");
    expect(await json(printed)).toBe(given);
  }
});
