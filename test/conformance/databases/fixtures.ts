/** Fixtures of the exported suite that need no service, and its cases as tests. */
import { describe, test } from "vitest";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import type { ConformanceCase, StoreFixture } from "../../../src/conformance/conformance.ts";
import type { ClientClock } from "../../../src/platform/client-ports.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { MemoryBackend, MemoryStore } from "../../../src/storage/memory/memory-store.ts";
import { startRealServer } from "../../support/real-server.ts";
import { type OpenedLockd, patient } from "../lockd-suite.ts";

/** Our own fixtures have every member, so a case that cannot run fails here. */
export function describeCases(name: string, cases: readonly ConformanceCase[]): void {
  describe(name, () => {
    for (const { title, run } of cases) test(title, run);
  });
}

/** A store that `restart` closes and opens again. */
export async function restartable(open: () => Promise<OpenedLockd>): Promise<StoreFixture> {
  let opened = await open();
  return {
    get transport() {
      return opened.lockd;
    },
    async restart() {
      await opened.close();
      opened = await open();
    },
    close: () => opened.close(),
  };
}

/** A store in memory, behind a server in this process. */
export function servedStore(clock: ClientClock): Promise<StoreFixture> {
  const backend = new MemoryBackend();
  const around = () => new MemoryStore({ backend });
  return restartable(async () => {
    const { url: endpoints, stop } = await startRealServer({ around, clock: clock as Clock });
    const lockd = new HttpLockd({ ...patient, endpoints, wire: "never", httpLibrary: "node" });
    return { lockd, close: () => lockd.close().then(stop) };
  });
}
