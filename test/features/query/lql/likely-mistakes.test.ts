import { expect, test } from "vitest";
import { mutationInput } from "../../../../src/features/query/client/mutate-local.ts";
import { likelyMistakes } from "../../../../src/features/query/lql/likely-mistakes.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import { finishes, hugeSize } from "./not-quadratic.ts";

const ofMutations = (lql: string) => [...mutationInput(lql, "allow").mistakes.values()];

/** Takes the arguments of `lockd query`, or a selector's JSON. */
function ofSelector(given: unknown): string[] {
  const texts = Array.isArray(given) ? given : [];
  const selector = Array.isArray(given) ? parseSelector(texts.join("\n")) : given;
  return [...likelyMistakes({ selector, texts }).values()];
}

test.each([
  ["/balance+=5", "/n=+5"],
  ["/a{/n++,/balance -= 5}", '"balance -"'],
  ["/v=C++", '"v=C"'],
  ["/dir=src/C++", '"dir=src"'],
  ["rm:/status=done", "give rm: only a path"],
  ["/items//sku=b", "empty variable"],
  ["/tags[]+=c", "cannot append"],
  ["/n=+5 EUR", "nothing is added"],
  ["/items[0]/sku=b,/items[1]/sku=c", '"items[0]"'],
  ["rm:/tags[-1]", "/tags/0"],
  ['/"a b"/c=1', "no quotes"],
  ["/tags/-=c", "cannot append"],
  ['/n++,/v = "3.10"', "programs read 3.1;"],
  ["/sha='1234e56'", "programs read 1.234e+59;"],
  ['/id="1234567890123456789"', "programs read 1234567890123456800;"],
  ['/name="Null"', "programs read null;"],
  ["/n=+", 'the text "+"'],
  ["/n=-", 'the text "-"'],
  ["/n=-.50", 'the text "-.50"'],
  ["/n=+undefined", "nothing is added"],
  ["/n=.50", "write a number as 0.50"],
  ["/n:=5", "no other operator"],
  ["/tags+=b", "nothing appends"],
  ["/paid=true /total=5", 'no second expression is read in "true /total=5"'],
  ["/name=Ada;/n++,/b=1", "with a comma"],
  ["/a++ /b++", "with a comma"],
  ["rm:/a;/b", "with a comma"],
])("the mutation %s gets one warning", (lql, part) => {
  expect(ofMutations(lql)).toEqual([expect.stringContaining(part)]);
});

test.each([
  "/hosts/a.example.com=up,/tags[]=x,/langs/C++=5,/A+/n=5,/grades/A+++,rm:/id-",
  '/v=3.10,/n="42",/t="-2.50",/ok="true",/zip="01234",/v="C++",/b=YQ==',
  '/n="+",/n="+-5",/tz=+02:00,/t="-5 °C",/phone=+1 555 0100,/flag=--force',
  `/n=".50",/ext=.7z,/a = 1, /b=2,/c="x /d=1",/e='x;/f=1',/m=said "a /b=1",/p=cp /a /b`,
  '/m="a \\" /b=1"',
  'time:/at="2025-03-01T10:00:00Z",file:/f=-,/gone=null',
])("the mutations %s get none", (lql) => {
  expect(ofMutations(lql)).toEqual([]);
});

const either = (path: string) => `or.eq{f=${path},v=1},or.eq{f=${path},v=2}`;

test.each<[unknown, string]>([
  [["/a=1", "/at != NULL"], "not.exists{/at}"],
  [["or.eq{f=/at,v=null}"], "in{f=/at,a=null}"],
  [{ not: { eq: { field: "/at", value: null } } }, 'the text "", not with null'],
  [parseSelector("/at=null"), 'the text "null"'],
  [["/a===b"], "write ="],
  [["/a!=1 /b=2"], 'no second expression is read in "/a!=1 /b=2"'],
  [["/a=1", "/s!=open&/s!=held"], "with a comma"],
  [["/s!=open AND /paid"], "with a comma"],
  [["/tags[0]=b"], "/tags/0"],
  [["not.exists{/items[*]/sku}"], "/tags[]"],
  [{ and: [{ or: [] }] }, 'empty "or"'],
  [[either("/a"), "/n=1", either("/b")], "and.0.or."],
])("the selector %j gets one warning", (given, part) => {
  expect(ofSelector(given)).toEqual([expect.stringContaining(part)]);
});

test.each<[unknown]>([
  [['/at="null"', '/b="=c"', "/lang/C++=1", 'eq{f="/hits/status=200",v=1}']],
  [["in{f=/at,a=null}", "contains{f=/msg,v=null}", "/a=nullable"]],
  [[either("/a"), "or.exists{/b}", "or.exists{/c}"]],
  [[`${either("/a")},${either("/b")}`]],
  [["eq{f=/a", "v=1}"]],
  [[`/a="1 /b=2", /c='1;/d=2', /e=1`]],
  [{ eq: { field: "/a", value: "1 /b=2" } }],
  [{ and: [] }],
  [{ eq: { field: "/a", value: Symbol() }, or: 5 }],
  [undefined],
])("the selector %j gets none", (given) => {
  expect(ofSelector(given)).toEqual([]);
});

test.each([" ", " /a", ";/", ' ""', " ''", "\\"])(
  "a value that repeats %j is searched in linear time",
  (part) => {
    const lql = `/v=a${part.repeat(hugeSize)} /b=1`;
    expect(finishes(() => ofMutations(lql))).toHaveLength(1);
    expect(finishes(() => ofSelector([lql]))).toHaveLength(1);
  },
);
