/**
 * The parsers of tokens, rights files, schedules, rates and store URLs accept a text or refuse it
 * with their own error. That error repeats no secret, and a huge text takes no quadratic time.
 *
 * @example FUZZ_SEED=7 FUZZ_COUNT=50000 npx vitest run test/server/fuzz/parsers
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { LockdError } from "../../../src/api/errors.ts";
import { UsageError } from "../../../src/api/usage-error.ts";
import { parseToken } from "../../../src/features/islands/security/token.ts";
import { describeFailure, withoutSecrets } from "../../../src/platform/text.ts";
import { readRightsFile } from "../../../src/security/rights-file.ts";
import { parseStoreUrl } from "../../../src/storage/store-url.ts";
import { finishes, hugeSize } from "../../features/query/lql/not-quadratic.ts";
import { Rng } from "../../sim/rng.ts";
import { testEngine } from "../../support/test-engine.ts";
import { type Form, TextDrawer } from "./draw-text.ts";

const seed = Number(process.env.FUZZ_SEED ?? 1);
const count = Number(process.env.FUZZ_COUNT ?? 400);

/** One text in this many is huge. */
const hugeEvery = 50;

const directory = mkdtempSync(path.join(tmpdir(), "lockd-fuzz-"));
afterAll(() => rmSync(directory, { recursive: true }));

const token = "ccl9v207njvnbqoj30db2tbl8n70kpq0v81cr8ddgote2qb5jcsk9iuo66fpmhvas";
const secret = token.slice(36, 48);

/** Passwords and keys are often pasted without escapes. */
const secrets = ["", ..."/?#@:%& +"].map((inner) => secret + inner + secret);
const logins = ["", ...secrets.map((one) => `app:${one}@`)];

interface Parser {
  readonly forms: readonly Form[];
  readonly parse: (text: string) => unknown;
  readonly isRefusal: (error: unknown) => boolean;
}

const hasCode = (code: string) => (error: unknown) =>
  error instanceof LockdError && error.code === code;

const { engine, clock } = testEngine();

async function addSchedule(text: string): Promise<void> {
  const [cron, timeZone] = text.split("|");
  // A week at a time, so that the zones change their clocks on the way.
  await clock.advance(7 * 86_400_000 - 1_234_567);
  const { nextAtUnix } = await engine.schedules.add({ name: "s", queue: "q", cron, timeZone });
  await engine.schedules.remove({ name: "s" });
  expect(nextAtUnix * 1000).toBeGreaterThan(clock.wallMs());
  expect(nextAtUnix % 60).toBe(0);
}

const zones = ["UTC", "Europe/Berlin", "america/nuuk", "Australia/Lord_Howe", "Etc/GMT+12", "EST"];

const rightsLine: Form = [
  ["spiffe://example.org/shop/*", "dns:a.example.org", "ip:::1", "ip:10.0.0.1", '"cn:a b"', "cn:a"],
  [" ", "\t"],
  ["orders=rw", "ALL=r", "server", "coordinator", "a=w,b=r"],
  ["", " # why"],
  ["\n", "\r\n"],
];

const parsers: Readonly<Record<string, Parser>> = {
  tokens: {
    forms: [
      [
        ["", "lockd tc join ", "https://", "'"],
        ["locks", "127.0.0.1", "[::1]"],
        ":9341",
        "/",
        token.slice(0, 1),
        token.slice(1, 36),
        secret,
        token.slice(48),
        ["", "\n"],
      ],
    ],
    parse: parseToken,
    isRefusal: (error) => error instanceof UsageError,
  },
  "rights files": {
    forms: [rightsLine, [["\ufeff", "# all\n"], ...rightsLine, ...rightsLine], ["none", "\n"]],
    parse(text) {
      writeFileSync(path.join(directory, "rights"), text);
      readRightsFile(path.join(directory, "rights"));
    },
    // The file's error wraps any other, so its cause must name a line.
    isRefusal: (error) => hasCode("invalid_bundle")(error) && /\bline \d|UTF-/.test(`${error}`),
  },
  schedules: {
    forms: [
      [
        ["*", "45", "*/7", "0-59/5", "1,31"],
        " ",
        ["*", "2", "23", "0-3", "*/2"],
        " ",
        ["*", "?", "l", "lw", "15w", "29", "25-31"],
        " ",
        ["*", "2", "3,10", "jan-jun"],
        " ",
        ["*", "7", "sun#l", "sat#5", "mon-fri", "+mon", "5l"],
        "|",
        zones,
      ],
      [["@daily", "@hourly", "@yearly"], "|", zones],
    ],
    parse: addSchedule,
    isRefusal: hasCode("invalid_schedule"),
  },
  rates: {
    forms: [[["1", "100", "999999999"], "/", ["", "10", "9999"], [..."smhd"]], ["none"]],
    parse: (rate) => engine.queues.configure({ queue: "q", rate }),
    isRefusal: hasCode("invalid_queue_option"),
  },
  "store URLs": {
    forms: [
      [["disk", "mem", "file"], "://", ["", "/var/lib/lockd", "/a%20b"], ["", "?shared=1"]],
      [
        ["s3", "aws", "https"],
        "://",
        logins,
        ["minio:9000", "[::1]"],
        "/bucket",
        "/prefix",
        ["", "?insecure=1", "?region=eu&path-style=true", "?endpoint=http://minio/"],
      ],
      [
        ["azure", "https"],
        "://",
        "account",
        "/container",
        ["", "/prefix"],
        [`?sas=sv=1&sig=${secret}`, `?sv=1&sig=${secret}`, `?sas=sv%3D1%26sig%3D${secret}`],
        ["", "&endpoint=http://azurite"],
      ],
      [
        ["postgres", "postgresql"],
        "://",
        logins,
        ["", "one:1,", "[::2],two,"],
        ["db", "[::1]", "%2Ftmp"],
        ":5432",
        "/shop",
        ["", "?schema=locks&prefix=a/b", ...secrets.map((one) => `?password=${one}`)],
      ],
    ],
    parse: parseStoreUrl,
    isRefusal: hasCode("invalid_store"),
  },
};

test.each(["s3://", "postgres://#"])("a huge run of %s is masked", (unit) => {
  const text = unit.repeat(hugeSize / 2);
  expect(finishes(() => withoutSecrets(text))).toMatch(/^(s3|postgres):/);
});

for (const [name, { forms, parse, isRefusal }] of Object.entries(parsers)) {
  test(`${count} ${name} of seed ${seed}`, { timeout: 60_000 + 50 * count }, async () => {
    const rng = new Rng(seed, name);
    const drawer = new TextDrawer(rng, secret);
    const faults: string[] = [];
    let accepted = 0;
    for (let made = 1; made <= count && faults.length < 20; made += 1) {
      const form = rng.pick(forms);
      const isHuge = made % hugeEvery === 0;
      const text = isHuge ? drawer.drawHuge(form, hugeSize) : drawer.draw(form);
      const run: typeof finishes = isHuge ? finishes : (work) => work();
      try {
        await run(() => parse(text));
        accepted += 1;
      } catch (error) {
        // Commands mask each error before they print it, which must not hang either.
        const { detail } = run(() => describeFailure(error));
        if (isRefusal(error) && !`${error}`.toLowerCase().includes(secret)) continue;
        const short = (long: string) => long.replace(/(.{1,30}?)\1{30,}/gs, "$1…").slice(0, 300);
        faults.push(`text ${made}, ${JSON.stringify(short(text))}: ${short(detail)}`);
      }
    }
    expect(faults).toEqual([]);
    // The texts are right enough to get past the first checks, and wrong enough to fail some.
    expect(accepted).toBeGreaterThan(count / 20);
    expect(accepted).toBeLessThan(count);
  });
}
