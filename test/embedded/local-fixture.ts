import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";

export const request = { key: "orders/1", owner: "w1", ttlSeconds: 600 };

/** A store directory that is removed after the test. */
export async function storeDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "lockd-local-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  return directory;
}

/** A `Lockd` of that directory, closed after the test, and the carriers it has used. */
export function localLockd(directory: string): { lockd: LocalLockd; routes: string[] } {
  const routes: string[] = [];
  const lockd = new LocalLockd({
    store: `disk://${directory}`,
    onRouteKind: (carrier) => routes.push(carrier),
    // Limits a keepalive too: enough for a busy machine.
    owner: { closeTimeoutMs: 30_000 },
  });
  onTestFinished(() => lockd.close());
  return { lockd, routes };
}
