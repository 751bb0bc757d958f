/** Texts that would lose data or select the wrong keys, and similar ones that must keep working. */
import { describe, expect, test } from "vitest";
import { applyToBytes } from "../../../../src/features/query/lql/mutation/apply-mutations.ts";
import { printMutation } from "../../../../src/features/query/lql/mutation/mutation.ts";
import { parseMutations } from "../../../../src/features/query/lql/mutation/parse-mutations.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import { finishes, hugeSize } from "./not-quadratic.ts";

const parsed = (lql: string | string[]) =>
  parseMutations(lql, { now: new Date(0), files: "allow" });

function mutated(state: object, lql: string | string[]): unknown {
  const bytes = applyToBytes(Buffer.from(JSON.stringify(state)), parsed(lql));
  return JSON.parse(Buffer.from(bytes).toString());
}

describe("a place outside an array", () => {
  test.each(["/t/2=c", "/t/-=c", "/t/-1=c", "/t/9/sku=c", "/t/2++", "/t{/0=x,/2=c}", "/t/02=c"])(
    "%s is refused if the array has elements",
    (lql) => {
      expect(() => mutated({ t: ["a", "b"] }, lql)).toThrow(
        / \/t\/[-\d]+ is not an element.*modify/,
      );
      for (const t of [[], {}, undefined]) expect(() => mutated({ t }, lql)).not.toThrow();
    },
  );

  test.each(["rm:/t/2", "rm:/t/-", "/*/2=c"])("%s changes nothing", (lql) => {
    expect(mutated({ t: ["a"] }, lql)).toEqual({ t: ["a"] });
  });
});

describe("a name in place of an index", () => {
  test.each([
    ["/items/qty=2", "/items/0/qty"],
    ["/items/qty++", "/items/0/qty"],
    ["/items/qty=-2", "/items/0/qty"],
    ["time:/items/at=NOW", "/items/0/at"],
    ["/items{/0/qty=1,/qty=2}", "/items/0/qty"],
    ["/items/size/width=2", "/items/0/size/width"],
    ["/items/0/parts/qty=2", "/items/0/parts/0/qty"],
    ["file:/items/note=note.txt", "/items/0/note"],
  ])("%s is refused, and shows %s", (lql, shown) => {
    expect(() => mutated({ items: [{ parts: [1] }] }, lql)).toThrow(
      expect.objectContaining({ code: "invalid_body", message: expect.stringContaining(shown) }),
    );
  });

  test.each(["rm:/t/k", "rm:/t/k/n", "/*/k=c", "/t/*=c"])("%s changes nothing", (lql) => {
    expect(mutated({ t: ["a"] }, lql)).toEqual({ t: ["a"] });
  });

  test("may replace an array that an earlier mutation has removed", () => {
    expect(mutated({ t: ["a"] }, "rm:/t,/t/k=c")).toEqual({ t: { k: "c" } });
  });
});

describe("a malformed amount", () => {
  const numeric = ["+-5", "--5", "-+5", "-.50", "+5.", "+05", "+ 5", "+1,50", "+1e999", "+−5"];
  const others = [
    "+5 EUR",
    "-€5",
    "−5",
    "+'5'",
    "+$amount",
    "+undefined",
    "-null",
    "+[object Promise]",
  ];

  test.each([...numeric, ...others])("%s replaces anything but a number", (amount) => {
    const lql = [`/n=${amount}`];
    for (const n of [100, -0.5, 0]) expect(() => mutated({ n }, lql)).toThrow(/write \+5, -5/);
    expect(() => mutated({ t: ["x", 1] }, [`/t[]=${amount}`])).toThrow("not an amount");
    for (const n of ["100", null, undefined]) expect(mutated({ n }, lql)).toEqual({ n: amount });
    expect(mutated({ n: 100 }, `/n="${amount}"`)).toEqual({ n: amount });
    expect(parsed(lql).map(printMutation)).toEqual(lql);
  });

  test.each(["+", "-", "--force", "-v2", "unknown"])("%s is no amount", (text) => {
    expect(mutated({ n: 100 }, `/n=${text}`)).toEqual({ n: text });
  });

  test("may replace what an earlier mutation has made of a number", () => {
    expect(mutated({ n: 1 }, "/n/a=1,/n=+-5")).toEqual({ n: "+-5" });
    expect(mutated({ t: [1] }, "/t/0/a=1,/t/0=+-5")).toEqual({ t: ["+-5"] });
  });
});

describe("apostrophes", () => {
  test.each([
    "/a=O'Brien,/b=can't",
    "/a=José's\r\n\r\n  /b=the dogs'",
    "/a=the '90s, /b=can't",
    "/a=O'Brien, rm:/users/O'Neil",
    "/users/O'Brien/n++,/users/O'Neil/n++",
    "/x{/a=O'Brien},/y{/b=can't}",
    '/w=5",/h=7"',
  ])("do not join the mutations %j", (lql) => {
    for (const form of [lql, [lql]]) expect(() => parsed(form)).toThrow("each value in quotes");
  });

  test.each(["/a!=O'Brien\n/b!=can't", "or.eq{f=/a,v=O'Brien},or.eq{f=/a,v=O'Neil}"])(
    "do not join the clauses %j",
    (lql) => expect(() => parseSelector(lql)).toThrow("each value in quotes"),
  );

  test.each([
    "rock'n'roll",
    "O'Brien, O'Neil",
    "it's in /tmp, /var isn't",
    "it's here, file:///it's",
    'said "a, /b=1"',
    "said 'a, /b=1'",
  ])("stay in the value %s", (value) => {
    expect(mutated({}, `/m=${value},/n=1`)).toEqual({ m: value, n: 1 });
    expect(parseSelector(`/m=${value}`).eq?.value).toBe(value);
  });
});

describe("operators of other languages", () => {
  test.each([
    "=open",
    "open AND /age>30",
    "open or /age != 30",
    "open&&/age<30",
    "open || (/age=30)",
    "open and not exists{/age}",
    "open AND not.eq{f=/a,v=1}",
    "open AND age > 30",
    "open AND NOT (user/age>30)",
    "open OR /first name=Ada",
    "open AND deleted_at IS NOT NULL",
    "open OR /env IN (dev)",
  ])("/s!=%s needs quotes", (value) => {
    expect(() => parseSelector(`/s!=${value}`)).toThrow(/; write .*quote/);
    expect(parseSelector(`/s!="${value}"`).not?.eq?.value).toBe(value);
  });

  test("OR after a quoted value gets the same advice, because a comma would mean AND", () => {
    expect(() => parseSelector('/s="a" OR /s="b"')).toThrow("for either");
  });

  test("AND at the start of a line gets that advice too", () => {
    expect(() => parseSelector("/s!=open\nAND /n>0")).toThrow("for both");
  });

  test("JSON in the place of a selector's text is named", () => {
    expect(() => parseSelector('{"status":"done"}')).toThrow("not JSON; write /a=1");
  });

  test.each([
    "rock and roll",
    "WAR AND PEACE IN EUROPE",
    "Portland OR",
    "MIT OR Apache-2.0",
    "/tmp or /var",
    "cd /srv && /bin/run --now=1",
    "https://example.com/?a=1&&b=2",
    'said "a AND /b=1"',
  ])("%s is a value", (value) => {
    expect(parseSelector(`/s!=${value}`).not?.eq?.value).toBe(value);
  });
});

test.each(["\n", ",/a", " ", " or", "&&/", " OR /a", "a'a'", ",a."])(
  "a value that repeats %j is checked in linear time",
  (part) => {
    const lql = `/v=a'${part.repeat(hugeSize)}'`;
    expect(finishes(() => parsed(lql))).toHaveLength(1);
    expect(finishes(() => parseSelector(lql))).toHaveProperty("eq");
  },
);
