/** A loop's commands read a summary of its history, and still know what they knew without one. */
import { mkdtempSync, readdirSync, rmSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { appendEvent, readEvents } from "../../../src/cli/shell/history-files.ts";
import { Shell } from "../../../src/cli/shell/shell.ts";
import {
  childScript,
  isNamedTxnOpen,
  isTxnSpent,
  mayBeHeld,
} from "../../../src/cli/shell/shell-rules.ts";
import { emptyState, encodeState, type ShellLease } from "../../../src/cli/shell/shell-state.ts";
import { confirmedChanges, type TxnEvent } from "../../../src/cli/shell/txn-history.ts";

const txnId = "dcnjl0il0ohlhqk43p30";
const location = "disk:///store";
const caller = `${process.ppid}:sh`;
const child = `${process.pid}:sh`;
/** No process has such an id. */
const ended = (round: number): string => `${2 ** 23 + round}:sh`;

let directory: string;
let env: NodeJS.ProcessEnv;
beforeEach(async () => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-history-"));
  env = { LOCKD_CACHE_DIR: directory };
  await record({ kind: "started", command: "acquire", script: caller }, acquired("outer"));
});
afterEach(() => rmSync(directory, { recursive: true }));

function lease(leaseId: string, key = leaseId, namespace = "default"): ShellLease {
  return { namespace, key, leaseId, txnId, location, fencingToken: 1, ttlSeconds: 30, target: {} };
}

const acquired = (leaseId: string, by = [caller]): TxnEvent => ({
  kind: "acquired",
  leaseId,
  by,
  expiresAtUnix: 0,
});
const released = (leaseId: string): TxnEvent => ({ kind: "released", leaseId });
const overflow = (one: ShellLease): TxnEvent => ({ kind: "overflow", lease: one });
const staged = (leaseId: string, by = [caller]) =>
  ({ kind: "staged", name: leaseId, leaseId, location, by }) as const;

async function record(...events: TxnEvent[]): Promise<void> {
  for (const event of events) await appendEvent(txnId, event, env);
}

const rounds = {
  "releases its locks": (n: number) => [acquired(`k${n}`), released(`k${n}`)],
  "lets its leases expire": (n: number) => [acquired(`k${n}`), overflow(lease(`k${n}`))],
  "changes the outer key in child scripts": (n: number) => [staged("outer", [ended(n), caller])],
  "acquires and changes one key again": () => [acquired("counter"), staged("counter")],
};

let lastRound = 0;

async function loop(name: keyof typeof rounds, count = 600): Promise<void> {
  for (let round = 1; round <= count; round += 1) {
    await record(...rounds[name](++lastRound));
    if (round % 300 === 0) readEvents(txnId, env);
  }
}

function shellWith(...leases: ShellLease[]): Shell {
  return new Shell({ ...env, LOCKD_CLIENT_SHELL: encodeState({ ...emptyState, leases }) });
}

test.each(Object.keys(rounds) as (keyof typeof rounds)[])(
  "a loop that %s reads no more in a late round",
  async (name) => {
    await loop(name);
    const early = readEvents(txnId, env).length;
    await loop(name, 1_500);
    expect(readEvents(txnId, env)).toHaveLength(early);
  },
);

test("an old lease is found by any spelling of its key, and the latest wins", async () => {
  await record(overflow(lease("first", "Jobs/Ä(1")));
  await loop("lets its leases expire");
  await record(overflow(lease("second", "/Jobs/Ä(1")));
  await loop("lets its leases expire");
  for (const key of ["Jobs/Ä(1", "/jobs/Ä(1", "default/jobs/Ä(1"]) {
    for (const last of [lease("outer"), lease("elsewhere", "Jobs/Ä(1", "shop")]) {
      const found = shellWith(last).findLease({
        key,
        namespace: "default",
        isNamespaceTyped: false,
      });
      expect(found?.leaseId, key).toBe("second");
    }
  }
});

test("an old release is found again, and the transaction ends with its last lock", async () => {
  await loop("releases its locks");
  await record(acquired("old"), released("old"), acquired("held"));
  await loop("releases its locks");
  const shell = () => shellWith(lease("outer"), lease("old"));
  const releasing = shell();
  releasing.loadEventsOf(lease("old"));
  expect(mayBeHeld(releasing, lease("old"))).toBe(false);
  for (const leaseId of ["outer", "held"]) {
    expect(isTxnSpent(shell(), { txnId, origin: "acquire" })).toBe(false);
    await record(released(leaseId));
  }
  expect(isTxnSpent(shell(), { txnId, origin: "acquire" })).toBe(true);
});

test("the lock around a loop stays in the summary, however many leases expire", async () => {
  await loop("lets its leases expire");
  expect(shellWith().history(txnId).acquiredBy.get("outer")).toEqual([caller]);
});

test("a change whose lease was released long ago does not count as staged again", async () => {
  await loop("releases its locks");
  await record(acquired("old"), staged("old"), released("old"));
  await loop("releases its locks");
  expect(shellWith().history(txnId).staged).toEqual([]);
});

test("a rollback that names no program ends a named transaction for every script", async () => {
  await record({ kind: "started", command: "begin", script: caller }, staged("outer"));
  expect(isNamedTxnOpen(shellWith(), txnId, child)).toBe(true);
  await record({ kind: "decided", outcome: "rollback" });
  await loop("releases its locks");
  expect(isNamedTxnOpen(shellWith(), txnId, child)).toBe(false);
});

test("changes keep their number and their outcome", async () => {
  await record(staged("outer"), { kind: "decided", outcome: "commit" });
  await record({ ...staged("outer"), isUnconfirmed: true });
  await loop("changes the outer key in child scripts", 700);
  const history = shellWith().history(txnId);
  expect(confirmedChanges(history, "outer")).toBe(700);
  expect(history.outcomes.get("outer")).toBe("commit");
});

test.each([false, true])(
  "a child script still knows whether it has staged: %s",
  async (hasStaged) => {
    const ancestors = [child, caller];
    await record(acquired("lock", ancestors), staged("outer", hasStaged ? ancestors : [ended(0)]));
    await loop("changes the outer key in child scripts");
    const found = childScript(shellWith(), lease("lock"), { pid: 0, ancestors });
    expect(found).toMatchObject({ hasStaged });
    expect(found?.othersChanges).not.toEqual([]);
  },
);

test("a summary is deleted with its history", async () => {
  await loop("releases its locks");
  const scripts = path.join(directory, "scripts");
  expect(readdirSync(scripts)).toHaveLength(2);
  for (const name of readdirSync(scripts)) utimesSync(path.join(scripts, name), 0, 0);
  await appendEvent(txnId.replace("dcnj", "dcnk"), released("other"), env);
  expect(readdirSync(scripts)).toEqual(["dcnk3.log"]);
});
