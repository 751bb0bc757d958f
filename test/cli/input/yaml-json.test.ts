/** States survive the round trip between YAML and JSON. */
import { describe, expect, test, vi } from "vitest";
import { Alias } from "yaml";
import { escapeControls } from "../../../src/api/control-characters.ts";
import { compactInput, formatState } from "../../../src/cli/state/state-format.ts";
import { readAll } from "../../../src/platform/bytes/chunks.ts";

async function json(yaml: string): Promise<string> {
  return Buffer.from(await readAll(compactInput(Buffer.from(yaml), "yaml", "f"))).toString();
}

async function yaml(text: string): Promise<string> {
  return (await Array.fromAsync(formatState(Buffer.from(text), "yaml"))).join("");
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

describe.each(["", "%YAML 1.1\n---\n"])("tagged data after %j", (directive) => {
  test.each([
    ["!!omap [b: 1, a: {c: 2}]", '[{"b":1},{"a":{"c":2}}]'],
    ["!!pairs [a: 1, a: 2]", '[{"a":1},{"a":2}]'],
    ["[&m !!omap [&p {a: 1}], *m, *p]", '[[{"a":1}],[{"a":1}],{"a":1}]'],
    ["<<: !!omap [a: 1, b: 2]", '{"a":1,"b":2}'],
    ["!!set {a, b}", '{"a":null,"b":null}'],
    ["- &b !!binary |\n  /wAB\n  aGk=\n- *b", '["/wABaGk=","/wABaGk="]'],
    ["{!!binary /w== : 1, !!binary /g== : 2, !!binary aGk= : 3}", '{"/w==":1,"/g==":2,"hi":3}'],
    ["!!timestamp 2001-12-14t21:59:43.10-05:00", '"2001-12-15T02:59:43.100Z"'],
    ["!!timestamp 2001-12-14 21:59:43.123456000", '"2001-12-14T21:59:43.123456Z"'],
    ["!!timestamp 0001-01-01T00:00:00Z", '"0001-01-01T00:00:00Z"'],
    ["!!timestamp 2024-02-30", '"2024-02-30"'],
    ["!!timestamp 2001-12-14: a", '{"2001-12-14":"a"}'],
    ["!!merge '<<': {a: !!merge <<}", '{"a":"<<"}'],
    ["!!str <<: {a: 1}", '{"<<":{"a":1}}'],
  ])("%j is %s", async (text, expected) => {
    expect(await json(directive + text)).toBe(expected);
  });
});

test("YAML 1.1 has several merges in a map, and underscores in numbers", async () => {
  expect(await json("%YAML 1.1\n---\n<<: {a: 1}\n<<: {b: 1_000.00000000000000001}")).toBe(
    '{"a":1,"b":1000.00000000000000001}',
  );
});

test("an alias means the last anchor before it", async () => {
  expect(await json("[&x 1, *x, &x [&x 2, *x], *x]")).toBe("[1,1,[2,2],2]");
});

/**
 * The items and characters that the searches of the `yaml` package pass over: for an equal name,
 * for an alias's anchor, and for the end of a warning's line.
 */
async function searchWork(text: string): Promise<number> {
  const searches = [
    vi.spyOn(Array.prototype, "some"),
    vi.spyOn(Array.prototype, "includes"),
    vi.spyOn(String.prototype, "replace"),
  ];
  const resolve = vi.spyOn(Alias.prototype, "resolve");
  try {
    await json(text);
    const searched = searches.flatMap(({ mock }) => mock.contexts as { length: number }[]);
    const walked = text.length * (1 + resolve.mock.calls.length);
    return searched.reduce((sum, { length }) => sum + length, walked);
  } finally {
    for (const spy of [...searches, resolve]) spy.mockRestore();
  }
}

describe("large input", () => {
  const lines = (count: number, line: (at: number) => string): string =>
    Array.from({ length: count }, (_, at) => line(1_000 + at)).join("\n");

  test.each<[string, (count: number) => string]>([
    ["names", (count) => lines(count, (at) => `h${at}: 1`)],
    ["!!omap entries", (count) => `!!omap\n${lines(count, (at) => `- h${at}: 1`)}`],
    ["!!set entries", (count) => `!!set\n${lines(count, (at) => `? h${at}`)}`],
    ["aliases", (count) => lines(count, (at) => `- &a${at} x\n- *a${at}`)],
    ["merges", (count) => `- &a {a: 1}\n${lines(count, () => "- <<: *a")}`],
    ["unknown tags on one line", (count) => `[${"!x text, ".repeat(count)}]`],
  ])("with ten times the %s takes ten times the work", async (_, text) => {
    // The first call loads modules.
    await json(text(1));
    expect(await searchWork(text(1_000))).toBeLessThan(12 * (await searchWork(text(100))));
  });

  test("that repeats a large anchor too often is refused", async () => {
    const text = `- &a ${"x".repeat(1_000_000)}\n${lines(1_000, () => "- *a")}`;
    await expect(json(text)).rejects.toThrow("its aliases exceed 64 MiB");
  });
});

test("nesting beyond the parser's reach is refused by name, in both directions", async () => {
  const deep = `${'{"a":['.repeat(5_000)}${"]}".repeat(5_000)}`;
  await expect(yaml(deep)).rejects.toThrow(/nested too deeply for YAML; use --type json/);
  for (const text of [deep, `${"- ".repeat(10_000)}x\n- y`]) {
    await expect(json(text)).rejects.toThrow(/^f is nested too deeply for YAML/);
  }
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
  ["a: 1\na: 2", /the name "a" is repeated at line 2, column 1/],
  ["b:\n  &x a: 1\n  *x : 2", /the name "a" is repeated at line 3, column 3/],
  ["<<: {a: 1}\n<<: {a: 2}", /the name "<<" is repeated at line 2/],
  ["!!omap\n- a: 1\n- a: 2", /the name "a" is repeated at line 3/],
  ["!!set\n? a\n? a", /the name "a" is repeated at line 3/],
  ["a: 1\nb: c: d", /not YAML: Nested mappings .* at line 2, column 4$/],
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

test("a !!binary value that is not base64 is refused", async () => {
  await expect(json("b: !!binary '*no base64'")).rejects.toThrow("is not base64");
});
