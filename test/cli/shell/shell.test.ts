/** What a shell remembers of many leases, and which variables win over that. */
import { appendFileSync, mkdtempSync, readdirSync, rmSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { AcquireResult } from "../../../src/api/keys.ts";
import { leaseVariables } from "../../../src/cli/lease/lease-output.ts";
import { appendEvent, readEvents } from "../../../src/cli/shell/history-files.ts";
import { Shell } from "../../../src/cli/shell/shell.ts";
import { meantLease, renewalSeconds } from "../../../src/cli/shell/shell-rules.ts";
import { type ShellLease, shellLeasesMax } from "../../../src/cli/shell/shell-state.ts";
import { withShellState } from "../../../src/cli/shell/shell-variables.ts";

const txnId = "dcnjl0il0ohlhqk43p30";
const asked = { kind: "asked", outcome: "commit" } as const;
const mode = { kind: "inline", storeUrl: "disk:///store", source: "default" } as const;

let directory: string;
let env: NodeJS.ProcessEnv;
beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-shell-"));
  env = { LOCKD_CACHE_DIR: directory };
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(directory, { recursive: true });
});

async function acquire(key: string, namespace = "default"): Promise<void> {
  const granted = { namespace, key, leaseId: `${namespace}/${key}`, txnId } as AcquireResult;
  const lease = { ...granted, ttlSeconds: 60 };
  const input = { flags: {}, typed: new Set<string>(), env };
  const acquired = { input, lease, mode, origin: "acquire" } as const;
  const all = await withShellState(new Shell(env), leaseVariables(lease, mode, false), acquired);
  for (const [name, value] of all) env[name] = value?.toString();
}

function meant(key: string | undefined, variables: NodeJS.ProcessEnv = {}): string | undefined {
  const shell = new Shell({ ...env, ...variables });
  const namespace = shell.env.LOCKD_CLIENT_NAMESPACE;
  return meantLease(shell, { key, namespace, isNamespaceTyped: false })?.leaseId;
}

const keys = Array.from({ length: 100 }, (_, at) => `k${at}`);

test("a loop keeps the lock around it, and forgets the keys that it has released", async () => {
  await acquire("outer");
  for (const key of keys) {
    await acquire(key);
    await appendEvent(txnId, { kind: "released", leaseId: `default/${key}` }, env);
  }
  const remembered = new Shell(env).state.leases.map(({ key }) => key);
  expect(remembered).toEqual(["outer", ...keys.slice(-5)]);
});

test("a shell finds more leases than fit into its variable", async () => {
  for (const key of keys) await acquire(key);
  expect(new Shell(env).state.leases).toHaveLength(shellLeasesMax);
  expect(keys.map((key) => meant(key))).toEqual(keys.map((key) => `default/${key}`));
});

test("the user's variables win over what the shell remembers", async () => {
  await acquire("a", "shop");
  await acquire("a", "stock");
  await acquire("b", "shop");
  expect([meant("A"), meant(undefined), meant("c")]).toEqual(["shop/a", "shop/b", undefined]);
  expect(meant("a", { LOCKD_CLIENT_NAMESPACE: "stock" })).toBe("stock/a");
  expect(meant("b", { LOCKD_CLIENT_NAMESPACE: "stock" })).toBeUndefined();
  expect(meant(undefined, { LOCKD_CLIENT_KEY: "a" })).toBe("shop/a");
  expect(meant("a", { LOCKD_CLIENT_LEASE: "mine" })).toBeUndefined();
  expect(meant("a", { LOCKD_CLIENT_LEASE: undefined })).toBeUndefined();
  expect(meant("a", { LOCKD_CLIENT_LEASE: "mine", LOCKD_CLIENT_KEY: "c" })).toBe("shop/a");
  expect(meant("a", { LOCKD_CLIENT_SHELL: "damaged" })).toBeUndefined();
});

test("a password is not hidden in the shell's variable", async () => {
  env.LOCKD_CLIENT_STORE = "postgres://app:secret@localhost/shop";
  await acquire("a");
  expect(JSON.stringify(new Shell(env).state)).not.toContain("secret");
});

test.each([
  [600, 0, 600],
  [5, 0, 30],
  [600, 29_999, 30],
  [600, 30_000, 600],
  [undefined, 0, 30],
])("a lease of %s s, renewed every %s ms, gets %s s", (ttlSeconds, everyMs, seconds) => {
  expect(renewalSeconds({ ttlSeconds } as ShellLease, everyMs)).toBe(seconds);
});

test("a history survives a cut line, and is deleted by a new file after two days", async () => {
  await appendEvent(txnId, asked, env);
  const [name = ""] = readdirSync(path.join(directory, "scripts"));
  const file = path.join(directory, "scripts", name);
  appendFileSync(file, `\n{"txnId":"${txnId}","ki`);
  await appendEvent(txnId, asked, env);
  await appendEvent(txnId.replace("dcnj", "dcnk"), asked, env);
  expect(readEvents(txnId, env)).toHaveLength(2);
  utimesSync(file, 0, new Date(Date.now() - 49 * 3_600_000));
  await appendEvent(txnId.replace("dcnj", "dcnl"), asked, env);
  expect(readEvents(txnId, env)).toEqual([]);
});

test("without a writable cache, the history is in the temporary directory", async () => {
  vi.stubEnv("TMPDIR", directory);
  env.LOCKD_CACHE_DIR = path.join(import.meta.filename, "cache");
  await appendEvent(txnId, asked, env);
  expect(readEvents(txnId, env)).toMatchObject([asked]);
});
