/** Each exception to the laws has a row in docs/reference/lql.md, and does what the row says. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { jsonToYaml, yamlToJson } from "../../../../src/cli/input/yaml-json.ts";
import { attributesInput } from "../../../../src/cli/queue/enqueue-input.ts";
import { applyToBytes } from "../../../../src/features/query/lql/mutation/apply-mutations.ts";
import { matchSelector, openLockd, parseMutations, parseSelector } from "../../../../src/index.ts";
import { exceptedValues } from "./exceptions.ts";

function mutated(v: unknown, lql: string): unknown {
  const mutations = parseMutations(lql, { now: new Date(0), files: "refuse" });
  const bytes = applyToBytes(Buffer.from(JSON.stringify({ v })), mutations);
  return JSON.parse(Buffer.from(bytes).toString());
}

const finds = (v: unknown, lql: string) => matchSelector(parseSelector(lql), { v });

async function modified(state: string): Promise<string> {
  await using lockd = await openLockd({ store: "mem://" });
  await lockd.withLease("k", (lease) => lease.update(state));
  await lockd.modify<object>("k", (old) => ({ ...old, n: 1 }));
  return await lockd.withLease("k", async (lease) => (await lease.get()).text());
}

const either = (a: number, b: number) => `or.eq{f=/v,v=${a}},or.eq{f=/v,v=${b}}`;

const exceptions: [name: string, example: () => unknown, result: unknown][] = [
  ["leading sign", () => mutated(10, "/v=-5"), { v: 5 }],
  ["sign without an amount", () => mutated(10, "/v=+,/w=+-5"), { v: "+", w: "+-5" }],
  ["not quite a number", () => mutated(10, "/v=.50,/w="), { v: ".50", w: "" }],
  ["trailing `++` or `--`", () => mutated("C", "/v=C++"), { v: "C", "v=C": 1 }],
  ["literal names", () => mutated(1, "/v+=5,/v[0]=b"), { v: 1, "v+": 5, "v[0]": "b" }],
  ["quoted numbers", () => mutated("", '/v="3.10",/w="True"'), { v: 3.1, w: true }],
  ["values on the path", () => mutated("a", "/v/b=1"), { v: { b: 1 } }],
  ["all elements", () => mutated(["a", "b"], "/v[]=z"), { v: ["z", "z"] }],
  ["long fractions", () => mutated(0.1, "/v=+0.200000000"), { v: 0.30000000000000004 }],
  ["null", () => finds(null, "/v!=null"), true],
  ["three equals signs", () => finds("=b", "/v===b"), true],
  ["empty `or`", () => matchSelector({ or: [] }, {}), true],
  ["ignored conditions", () => matchSelector({ not: {}, exists: "" }, {}), true],
  ["other separators", () => finds(1, "/v!=1 /b=2"), true],
  ["shared alternatives", () => finds(1, `${either(1, 2)}\n${either(3, 4)}`), true],
  ["end of a day", () => finds("2025-03-01T10:00:00Z", "/v<=2025-03-01"), false],
  ["large integers", () => modified('{"v":9007199254740993}'), '{"v":9007199254740992,"n":1}'],
  ["YAML input", () => yamlToJson("zip: 01234\npw: !abc", "state"), '{"zip":1234,"pw":""}'],
  ["YAML 1.1", () => jsonToYaml('["NO","12:30"]'), "- NO\n- 12:30\n"],
  [
    "lists of attributes",
    () => JSON.stringify(attributesInput(["dn=cn=Ada,dc=x,dc=y"], [])),
    '{"dn":"cn=Ada","dc":"y"}',
  ],
];

test.each(exceptions)("%s", async (_name, example, result) => {
  expect(await example()).toEqual(result);
});

test("the manual's table has these exceptions, and the laws make no others", () => {
  const page = readFileSync(new URL("../../../../docs/reference/lql.md", import.meta.url), "utf8");
  const [table = ""] = page.slice(page.indexOf("| exception |")).split("\n\n");
  const [, ...names] = [...table.matchAll(/^\| (.*?) \|/gm)].map(([, name]) => name);
  expect(names).toEqual(exceptions.map(([name]) => name));
  expect(names).toEqual(expect.arrayContaining(Object.keys(exceptedValues)));
});
