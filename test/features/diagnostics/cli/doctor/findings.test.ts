/** The doctor's findings for readings that a healthy machine does not produce. */

import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { Overview } from "../../../../../src/api/observation.ts";
import { okFinding, warnFinding } from "../../../../../src/cli/output/finding.ts";
import { configFindings } from "../../../../../src/features/diagnostics/cli/doctor/config-findings.ts";
import {
  diagnosisOf,
  diagnosisText,
} from "../../../../../src/features/diagnostics/cli/doctor/diagnosis.ts";
import {
  clockFinding,
  openFilesFinding,
} from "../../../../../src/features/diagnostics/cli/doctor/machine-findings.ts";
import { sampleFindings } from "../../../../../src/features/diagnostics/cli/doctor/server-findings.ts";
import {
  fileSystemFinding,
  spaceFinding,
  speedFinding,
  storeFindings,
  syncMsWarn,
} from "../../../../../src/features/diagnostics/cli/doctor/store-findings.ts";
import { fileSystemOf } from "../../../../../src/platform/files/file-systems.ts";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "ops-doctor-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

test("a configuration directory that cannot be listed is a finding, not a crash", () => {
  const file = path.join(directory, "no-directory");
  writeFileSync(file, "");
  const found = configFindings({ values: {}, path: undefined }, { LOCKD_CONFIG_DIR: file });
  expect(found).toContainEqual(
    expect.objectContaining({ level: "fail", text: `${file} cannot be listed` }),
  );
});

test("text from a server cannot move the terminal's cursor", () => {
  const text = diagnosisText(diagnosisOf([okFinding("server", "v1\u001b[2J\nok")]));
  expect(text).not.toContain("\u001b");
  expect(text.split("\n")).toHaveLength(3);
});

test.each([
  { decider: "shop", fingerprint: "old", isCopy: true },
  { decider: "shop", fingerprint: "new", isCopy: false },
  { decider: "shop", fingerprint: undefined, isCopy: false },
  { decider: "billing", fingerprint: "old", isCopy: false },
])("shop at new is a copy of $decider at $fingerprint: $isCopy", ({ isCopy, ...awaited }) => {
  const checked = { decider: "shop", fingerprint: "new" };
  const { findings } = diagnosisOf([
    { ...warnFinding("transactions", "a waits", "settle it"), database: awaited },
    { ...okFinding("postgres schema", "usable"), database: checked },
  ]);
  expect(findings[0]?.fix).toMatch(isCopy ? /--take-over/ : /^settle it$/);
});

describe("clock and limits", () => {
  const before = { wallMs: 1_000, monotonicMs: 100 };

  test("a step of the wall clock is detected in both directions", () => {
    expect(clockFinding(before, { wallMs: 2_000, monotonicMs: 1_100 }).level).toBe("ok");
    for (const jump of [-500, 500]) {
      const after = { wallMs: 2_000 + jump, monotonicMs: 1_100 };
      expect(clockFinding(before, after)).toMatchObject({
        level: "warn",
        text: expect.stringContaining(`${jump} ms within 1.0 s`),
      });
    }
  });

  test("a low open-files limit is a warning; an unknown limit is not", () => {
    const line = (soft: string) => `Max open files            ${soft}     1048576   files\n`;
    expect(openFilesFinding(line("1024"))[0]?.level).toBe("warn");
    expect(openFilesFinding(line("65536"))[0]?.level).toBe("ok");
    expect(openFilesFinding(line("unlimited"))[0]?.level).toBe("ok");
    expect(openFilesFinding(undefined)).toEqual([]);
  });
});

describe("the store directory", () => {
  const system = { name: "x", trait: "local", freeFiles: undefined } as const;

  test("network file systems fail; volatile and FUSE ones are a warning", () => {
    const levels = (["network", "memory", "container", "fuse", "local"] as const).map((trait) => {
      return fileSystemFinding("/d", { ...system, trait, freeBytes: 0 }).level;
    });
    expect(levels).toEqual(["fail", "warn", "warn", "warn", "ok"]);
  });

  test("low free space or few free inodes warn or fail", () => {
    const level = (leftBytes: number, freeFiles?: number) => {
      const space = { leftBytes, warningBytes: 1_000 };
      return spaceFinding("/d", { ...system, freeBytes: leftBytes, freeFiles }, space).level;
    };
    expect([level(0), level(999), level(1_000)]).toEqual(["fail", "warn", "ok"]);
    expect([level(1e12, 0), level(1e12, 5), level(1e12, 1e6)]).toEqual(["fail", "warn", "ok"]);
  });

  test("a slow disk is a warning", () => {
    expect(speedFinding([1, 2, 900]).level).toBe("ok");
    expect(speedFinding([1, syncMsWarn + 1, 900]).level).toBe("warn");
    expect(speedFinding([]).level).toBe("warn");
  });

  test("this machine's file system has a name and room", async () => {
    const found = await fileSystemOf(directory);
    expect(found.freeBytes).toBeGreaterThan(0);
    expect(found.name).not.toBe("");
    await expect(fileSystemOf(path.join(directory, "no"))).rejects.toThrow("ENOENT");
  });

  test("a directory that others may change fails; so does a socket open to everybody", async () => {
    const store = path.join(directory, "store");
    mkdirSync(store);
    chmodSync(store, 0o777);
    writeFileSync(path.join(store, "lockd.sock"), "", { mode: 0o644 });
    chmodSync(path.join(store, "lockd.sock"), 0o666);
    const found = await storeFindings(`disk://${store}`);
    const permissions = found.filter(({ name }) => name === "permissions");
    expect(permissions.map(({ level, fix }) => [level, fix])).toEqual([
      ["fail", `chmod go-w ${store}`],
      ["fail", `chmod 600 ${store}/lockd.sock`],
    ]);
    chmodSync(store, 0o700);
    const fixed = await storeFindings(`disk://${store}`);
    expect(fixed.find(({ name }) => name === "permissions")?.level).toBe("ok");
  });

  test("a missing store is not created", async () => {
    const store = path.join(directory, "a", "b");
    expect(await storeFindings(`disk://${store}`)).toMatchObject([{ level: "ok" }]);
    await expect(fileSystemOf(path.join(directory, "a"))).rejects.toThrow("ENOENT");
    expect(await storeFindings("mem://")).toMatchObject([{ level: "warn" }]);
    expect(await storeFindings("disc:///x")).toMatchObject([{ level: "fail" }]);
  });
});

describe("the configuration", () => {
  const env = () => ({ LOCKD_CONFIG_DIR: directory });
  const check = (values: Record<string, unknown>, mode = 0o600) => {
    const file = path.join(directory, "config.yaml");
    writeFileSync(file, "");
    chmodSync(file, mode);
    return configFindings({ path: file, values }, env());
  };

  test("unknown keys come with a suggestion", () => {
    const found = check({ lisen: "x:1", colour: 1, "max-tll": "1m", client: { sever: "x" } });
    expect(found.map(({ level, fix }) => [level, fix])).toEqual([
      ["warn", "did you mean listen?"],
      ["warn", "see lockd config gen --stdout"],
      ["warn", "did you mean max-ttl?"],
      ["warn", "did you mean server?"],
    ]);
  });

  test("values that serve would refuse fail; good ones and other versions' keys do not", () => {
    expect(check({ "default-ttl": "soon" })).toMatchObject([
      { level: "fail", text: expect.stringContaining("default-ttl") },
    ]);
    const good = { "max-ttl": "1h", ha: "failover", "disk-retention": "0", client: { tui: {} } };
    expect(check(good)).toMatchObject([{ level: "ok" }]);
  });

  test("permissions that let others read secrets or change the configuration fail", () => {
    const file = path.join(directory, "config.yaml");
    expect(check({}, 0o644)).toMatchObject([{ level: "ok" }]);
    expect(check({}, 0o666)).toMatchObject([{ level: "fail", fix: `chmod go-w ${file}` }]);
    expect(check({ "azure-key": "k" }, 0o644)).toMatchObject([{ fix: `chmod 600 ${file}` }]);
    const bundle = path.join(directory, "client one.pem");
    writeFileSync(bundle, "", { mode: 0o644 });
    expect(configFindings({ path: undefined, values: {} }, env())).toMatchObject([
      { level: "ok" },
      { name: "credentials", level: "fail", fix: `chmod 600 '${bundle}'` },
    ]);
  });
});

describe("servers", () => {
  const overview = {
    uptimeMs: 60_000,
    draining: false,
    nowUnixMs: 10_000,
    trouble: [],
    transactions: [],
  } as unknown as Overview;
  const levels = (change: Partial<Overview>, sentAtMs = 9_995, receivedAtMs = 10_005) =>
    sampleFindings("s", {
      overview: { ...overview, ...change },
      sentAtMs,
      receivedAtMs,
    }).map(({ name, level }) => `${name} ${level}`);

  test("transactions that wait for a database are one warning, however many report them", () => {
    const waiting = { state: "pending", decider: "postgres:shop:5d1c", inDoubt: true };
    const transactions = [
      { ...waiting, txnId: "a" },
      { ...waiting, txnId: "b" },
      { ...waiting, txnId: "fresh", inDoubt: false },
      { ...waiting, txnId: "decided", state: "commit" },
    ] as unknown as Overview["transactions"];
    const sample = {
      overview: { ...overview, transactions },
      sentAtMs: 9_995,
      receivedAtMs: 10_005,
    };
    const found = ["s1", "s2"].flatMap((label) => sampleFindings(label, sample));
    expect(diagnosisOf(found).findings.filter(({ level }) => level !== "ok")).toEqual([
      warnFinding(
        "transactions",
        "a waits for PostgreSQL shop and holds its keys, as 1 other does",
        expect.stringContaining("lockd txn settle --postgres URL"),
      ),
    ]);
  });

  test("clock offset, latency and draining are checked", () => {
    expect(levels({})).toEqual(["server ok", "server clock ok"]);
    expect(levels({ nowUnixMs: 12_500 })).toContain("server clock warn");
    expect(levels({ nowUnixMs: 7_500 })).toContain("server clock warn");
    // The server may have read its clock at any time during a slow request.
    expect(levels({ nowUnixMs: 12_500 }, 9_000, 11_500)).toEqual([
      "server warn",
      "server clock ok",
    ]);
    expect(levels({ draining: true })).toContain("server warn");
    const trouble = [{ part: "queues", code: "store_corrupt", detail: "x" }] as const;
    expect(levels({ trouble })).toContain("server fail");
  });
});

test("the text has a line per finding, its fix below it, and a count", () => {
  const text = diagnosisText(
    diagnosisOf([okFinding("a", "good"), warnFinding("bcd", "bad", "do it")]),
  );
  expect(text).toBe(
    "ok    a    good\nwarn  bcd  bad\n           fix: do it\n0 failures, 1 warning\n",
  );
});
