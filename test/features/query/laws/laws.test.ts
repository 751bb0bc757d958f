/**
 * Laws that a user expects of values, whatever the grammar says. Their oracles are plain JSON and
 * whole numbers. A law accepts a refusal only where it says so.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { escapeControls } from "../../../../src/api/control-characters.ts";
import { compactInput, formatState } from "../../../../src/cli/state/state-format.ts";
import {
  Document,
  type LockdClient,
  LockdError,
  matchSelector,
  openLockd,
  parseSelector,
} from "../../../../src/index.ts";
import { readAll } from "../../../../src/platform/bytes/chunks.ts";
import { fc } from "../../../support/seeded-fc.ts";
import { anyText, decimal, longId, name, oneLine, quoted } from "./everyday-values.ts";
import { except } from "./exceptions.ts";

const runs = { numRuns: 500 };
const json = JSON.stringify;

/** The manual asks for quotes around commas and apostrophes. */
const written = fc.oneof(
  oneLine.filter((text) => !/[,']/.test(text)),
  anyText.map(quoted),
);

function mutated(state: string, ...lql: string[]): string {
  return Buffer.from(new Document(state).mutate(...lql).bytes()).toString();
}

function orRefused<Result>(work: () => Result): Result | "refused" {
  try {
    return work();
  } catch (error) {
    if (error instanceof LockdError) return "refused";
    throw error;
  }
}

describe("what a mutation does not name stays", () => {
  test("other fields keep their bytes and their order", async () => {
    const value = written.filter(except("leading sign", "trailing `++` or `--`"));
    const law = fc.property(longId, anyText, value, (id, text, value) => {
      const state = `{"id":${id},"2":[1.10,null],"v":"old","1":${json(text)}}`;
      expect(mutated(mutated(state, `/v=${value}`), "/v=old")).toBe(state);
    });
    await fc.assert(law, runs);
  });

  test("other elements stay, and a place outside the array is refused", async () => {
    const lists = fc.array(oneLine, { minLength: 1, maxLength: 4 });
    const law = fc.property(lists, fc.constantFrom("0", "1", "2", "4", "-", "-1"), (tags, at) => {
      const expected = at in tags ? json({ tags: tags.with(Number(at), "new") }) : "refused";
      expect(orRefused(() => mutated(json({ tags }), `/tags/${at}=new`))).toBe(expected);
    });
    await fc.assert(law, runs);
  });

  test("three expressions set three fields, unless one that needs quotes is refused", async () => {
    const law = fc.property(name, name, fc.constantFrom("\n", "\r\n", ", "), (a, b, separator) => {
      const lql = [`/a=${a}`, "/paid=true", `/b=${b}`].join(separator);
      const expected = /[,']/.test(a + b) ? "refused" : json({ a, paid: true, b });
      expect(orRefused(() => mutated("{}", lql))).toBe(expected);
    });
    await fc.assert(law, runs);
  });
});

test("a quoted text is set as it is", async () => {
  const texts = anyText.filter((text) => except("quoted numbers")(quoted(text)));
  const law = fc.property(texts, (text) => {
    expect(mutated('{"v":10}', `/v=${quoted(text)}`)).toBe(json({ v: text }));
  });
  await fc.assert(law, runs);
});

describe("sums equal decimal arithmetic", () => {
  const amount = fc.bigInt(-(10n ** 12n), 10n ** 12n).filter((units) => units !== 0n);

  test('of money, within the limits of "long fractions"', async () => {
    const law = fc.property(fc.array(amount, { minLength: 2 }), fc.nat(8), (amounts, places) => {
      const steps = amounts.map((units) => `/n=${units < 0n ? "" : "+"}${decimal(units, places)}`);
      const sum = amounts.reduce((total, units) => total + units);
      expect(mutated("{}", ...steps)).toBe(json({ n: Number(decimal(sum, places)) }));
    });
    await fc.assert(law, runs);
  });

  test("of long whole numbers", async () => {
    const law = fc.property(longId, amount, (start, units) => {
      const sum = mutated(`{"n":${start}}`, `/n=${units < 0n ? "" : "+"}${units}`);
      expect(sum).toBe(`{"n":${BigInt(start) + units}}`);
    });
    await fc.assert(law, runs);
  });

  test("a sign before an amount as bc prints it adds, or is refused", async () => {
    const law = fc.property(fc.bigInt(-300n, 300n), (cents) => {
      const lql = `/n=+${decimal(cents, 2).replace(/\b0\./, ".")}`;
      const expected = cents < 100n ? "refused" : json({ n: Number(decimal(2_000n + cents, 2)) });
      expect(orRefused(() => mutated('{"n":20}', lql))).toBe(expected);
    });
    await fc.assert(law, runs);
  });
});

test.each(["json", "yaml"] as const)("a state survives get and update as %s", async (type) => {
  const law = fc.property(longId, anyText, anyText, async (id, text, field) => {
    const state = `{"id":${id},"p":1.10,"v":${json(text)},"a":[{${json(field)}:[${json(text)}]}]}`;
    const file = Buffer.from(
      escapeControls(
        (await Array.fromAsync(formatState(Buffer.from(state), type))).join(""),
        "\n\t",
      ),
    );
    expect(Buffer.from(await readAll(compactInput(file, type, "state"))).toString()).toBe(state);
  });
  await fc.assert(law, runs);
});

test("a price or a version as a text is found by its own spelling, and by no other", async () => {
  const numerals = oneLine.filter((text) => /^-?[\d.e]+$/.test(text));
  const law = fc.property(numerals, (text) => {
    for (const lql of [`/v=${text}`, `eq{f=/v,v=${text}}`, `in{f=/v,a=x|${text}}`]) {
      for (const v of [text, `${text}0`, text.slice(0, -1)]) {
        expect(matchSelector(parseSelector(lql), { v }), `${lql} on ${v}`).toBe(v === text);
      }
    }
  });
  await fc.assert(law, runs);
});

describe("in a store", async () => {
  const isRegular = except("leading sign", "trailing `++` or `--`", "quoted numbers", "null");
  const values = await fc.sample(written.filter(isRegular), { numRuns: 100 });
  const keys = values.map((_, at) => `k${at}`);
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-laws-"));
  let lockd: LockdClient;

  beforeAll(async () => {
    lockd = await openLockd({ store: `disk://${directory}` });
    await lockd.updateNamespaceConfig({ preferredEngine: "index", fallbackEngine: "scan" });
    for (const [at, key] of keys.entries()) {
      await lockd.withLease(key, (lease) => lease.mutate(`/v=${values[at]}`));
    }
  });
  afterAll(async () => {
    await lockd.close();
    rmSync(directory, { recursive: true });
  });

  /** Also checks that scan and index agree. */
  async function found(lql: string): Promise<readonly string[]> {
    const { keys } = await lockd.query({ lql, engine: "scan" });
    const indexed = await lockd.query({ lql, engine: "index", refresh: "wait_for" });
    expect(indexed, lql).toMatchObject({ keys, metadata: { engine: "index" } });
    return keys;
  }

  test("a value that was set is found by the same text, and != finds all others", async () => {
    for (const [at, value] of values.entries()) {
      const equal = await found(`/v=${value}`);
      expect(equal, value).toContain(keys[at]);
      expect([...equal, ...(await found(`/v!=${value}`))].sort()).toEqual(keys.toSorted());
    }
  });

  test("a value begins with itself, and contains itself", async () => {
    for (const [at, value] of values.entries()) {
      const inBraces = /^[^"].*\s/.test(value) ? quoted(value) : value;
      const lql = `prefix{f=/v,v=${inBraces}},icontains{f=/v,v=${inBraces}}`;
      expect(await found(lql), lql).toContain(keys[at]);
    }
  });
});
