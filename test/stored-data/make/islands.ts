/** Has two islands of a release commit together, and kills them in the middle of a commit. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, openSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../../examples/support/free-port.ts";
import type { VoterConfig } from "../../../src/api/islands.ts";
import { TestCa } from "../../support/certificates.ts";
import { writeNotes } from "../fixture.ts";
import { stage } from "../samples/sample.ts";
import { copyStore } from "./fill-store.ts";
import type { ReleasedCode } from "./released-code.ts";

export interface IslandNotes {
  readonly madeAtMs: number;
  readonly config: VoterConfig;
  /** In the order of the folders `0` and `1`. */
  readonly backendHashes: readonly string[];
  /** Each has staged its own name in the key of that name, on both islands. */
  readonly txnIds: Record<"finished" | "undecided" | "decided", string>;
}

async function repeat<Result>(call: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await call();
    } catch {
      await sleep(500);
    }
  }
}

export async function makeIslands(code: ReleasedCode, work: string, content: string) {
  const gate = path.join(work, "gate");
  mkdirSync(gate);
  const endpoints = [
    `https://127.0.0.1:${await freePort()}`,
    `https://127.0.0.1:${await freePort()}`,
  ];
  const ca = await TestCa.make();
  const bundleOf = (name: string | number): string => path.join(work, `${name}.pem`);
  for (const at of endpoints.keys())
    writeFileSync(bundleOf(at), (await ca.server()).pem, { mode: 0o600 });
  writeFileSync(bundleOf("coordinator"), (await ca.tcClient()).pem, { mode: 0o600 });
  const servers = endpoints.map((url, at): ChildProcess => {
    const place = ["--store", `disk://${work}/${at}`, "--listen", new URL(url).host];
    const cluster = ["--self", url, "--join", endpoints.join(), "--qrf-disabled"];
    const tls = [
      "--bundle",
      bundleOf(at),
      "--tc-client-bundle",
      bundleOf("coordinator"),
      "--tc-allow-default-ca",
    ];
    const words = [
      code.program,
      "serve",
      ...place,
      ...cluster,
      ...tls,
      "--disable-storage-encryption",
    ];
    const env = { ...process.env, LOCKD_TEST: "1", LOCKD_TEST_FANOUT_GATE: gate };
    const log = openSync(path.join(work, `${at}.log`), "w");
    const server = spawn(process.execPath, words, { env, stdio: ["ignore", "ignore", log] });
    process.on("exit", () => server.kill("SIGKILL"));
    return server;
  });
  const credentials = code.readCredentials(bundleOf("coordinator"));
  const islands = endpoints.map(
    (url) => new code.HttpLockd({ endpoints: url, credentials, wire: "never" }),
  );
  const statuses = await repeat(async () => {
    const all = await Promise.all(islands.map((lockd) => lockd.islands.status({})));
    const isWhole = all.every(
      ({ config, leaderEndpoint }) => config?.islands.length === 2 && leaderEndpoint,
    );
    if (!isWhole) throw new Error("the islands have not joined");
    return all;
  });
  const backendHashes = statuses.map(({ backendHash }) => backendHash);
  const random = code.systemRandom();
  const txnIds = { finished: random.xid(), undecided: random.xid(), decided: random.xid() };
  for (const [key, txnId] of Object.entries(txnIds)) {
    for (const lockd of islands)
      await repeat(() => stage(lockd, key, key, { txnId, idempotencyKey: txnId }));
  }
  const commit = (key: keyof typeof txnIds) => {
    const participants = backendHashes.map((backendHash) => ({
      namespace: "default",
      key,
      backendHash,
    }));
    return repeat(
      async () =>
        await islands[0]?.transactions.decide({
          txnId: txnIds[key],
          state: "commit",
          participants,
        }),
    );
  };
  await commit("finished");
  const config = (await islands[0]?.islands.status({}))?.config as VoterConfig;
  // The leader waits at this gate after the vote, before it tells the other island.
  writeFileSync(path.join(gate, `${txnIds.decided}.hold`), "");
  void commit("decided");
  while (!existsSync(path.join(gate, `${txnIds.decided}.reached`))) await sleep(50);
  await Promise.all(servers.map((server) => server.kill("SIGKILL") && once(server, "exit")));
  for (const at of ["0", "1"]) copyStore(path.join(work, at), path.join(content, at));
  const notes: IslandNotes = { madeAtMs: Date.now(), config, backendHashes, txnIds };
  writeNotes(content, notes);
}
