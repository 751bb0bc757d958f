/** A server under load, killed with -9 and started again: nothing acknowledged may be lost. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../examples/support/free-port.ts";
import { LockdError } from "../../src/api/errors.ts";
import type { AcquireResult } from "../../src/api/keys.ts";
import type { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { Ledger } from "./ledger.ts";
import { clientOf, startServer, untilServing } from "./server-process.ts";

/** Clients with a key of their own, and clients that share one. */
const ownKeyClients = 6;
const sharedKeyClients = 4;

export interface KillChaosOptions {
  readonly cycles: number;
  readonly log: (text: string) => void;
}

function addressOf({ key, leaseId, txnId, fencingToken }: AcquireResult) {
  return { key, leaseId, txnId, fencingToken };
}

/** One client: counts a key up until the server is gone. Only lockd's own failures are expected. */
async function runClient(lockd: HttpLockd, ledger: Ledger, key: string, nextValue: () => number) {
  try {
    for (;;) {
      const lease = await lockd.acquire({ key, owner: "chaos", ttlSeconds: 2, blockSeconds: 3 });
      ledger.granted(key, lease.fencingToken);
      const value = nextValue();
      const fused = value % 3 === 0;
      if (fused) ledger.commitSent(key, value);
      const release = fused ? ("commit" as const) : undefined;
      const body = Buffer.from(JSON.stringify({ value }));
      const updated = await lockd.update({ ...addressOf(lease), release }, body);
      if (!fused) {
        ledger.commitSent(key, value);
        await lockd.release(addressOf(lease));
      }
      ledger.committed(key, value, updated.newVersion);
    }
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
  }
}

async function checkAll(lockd: HttpLockd, ledger: Ledger): Promise<void> {
  for (const key of ledger.keys) {
    const state = await lockd.get({ key, public: true });
    const text = state.body instanceof Uint8Array ? Buffer.from(state.body).toString() : "{}";
    const { value } = state.exists ? (JSON.parse(text) as { value: number }) : { value: 0 };
    ledger.check(key, { version: state.version, value });
  }
}

/** @throws when something acknowledged is missing, or a token or version came twice */
export async function runKillChaos({ cycles, log }: KillChaosOptions): Promise<string> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-chaos-"));
  const port = await freePort();
  const ledger = new Ledger();
  let value = 0;
  const nextValue = (): number => ++value;
  for (let cycle = 0; cycle <= cycles; cycle += 1) {
    const server = startServer(directory, port);
    const lockd = clientOf(port, cycle);
    await untilServing(lockd);
    await checkAll(lockd, ledger);
    if (cycle === cycles) {
      server.kill("SIGTERM");
      await once(server, "exit");
      await lockd.close();
      break;
    }
    const keys = Array.from({ length: ownKeyClients }, (_, n) => `own/${n}`);
    keys.push(...Array.from({ length: sharedKeyClients }, () => "shared"));
    const clients = keys.map((key) => runClient(lockd, ledger, key, nextValue));
    await sleep(150 + Math.random() * 350);
    server.kill("SIGKILL");
    await once(server, "exit");
    await lockd.close();
    await Promise.all(clients);
    if ((cycle + 1) % 10 === 0) log(`${cycle + 1} kills, ${ledger.acknowledged} commits`);
  }
  rmSync(directory, { recursive: true });
  return (
    `${cycles} kills, ${ledger.acknowledged} acknowledged commits all there, ` +
    `${ledger.unknown} unanswered ones that turned out to be committed`
  );
}
