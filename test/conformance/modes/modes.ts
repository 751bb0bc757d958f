/** Two clients of one store: through a server, on a directory, and on a shared log. */
import { onTestFinished } from "vitest";
import { clientOver } from "../../../src/client/client.ts";
import { openIndex } from "../../../src/features/query/storage/open-index.ts";
import { createClient, type Lockd } from "../../../src/index.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import type { Clock, Instant, Monotonic } from "../../../src/ports/clock.ts";
import type { Store } from "../../../src/ports/store.ts";
import { silentTelemetry as telemetry } from "../../../src/ports/telemetry.ts";
import { backendHash, openStore } from "../../../src/storage/open.ts";
import { storeDirectory } from "../../embedded/local-fixture.ts";
import { MemoryBlobs } from "../../support/memory-blobs.ts";
import { startRealServer } from "../../support/real-server.ts";
import type { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

/** Its time passes only between the calls of a program, so all modes store the same times. */
export class StepClock implements Clock {
  nowMs = Date.UTC(2030, 0, 1);
  readonly #timers = new SystemClock();
  readonly wallMs = () => this.nowMs as Instant;
  readonly monotonicMs = () => this.nowMs as Monotonic;
  readonly schedule: Clock["schedule"] = (delayMs, run) => this.#timers.schedule(delayMs, run);
}

/** Without a server, a queue is scanned in pages of 4 records, and of 32 once it is followed. */
const queues = { pageSize: 4 };

async function twoClients(open: () => Promise<Lockd>): Promise<readonly Lockd[]> {
  const clients = [await open(), await open()];
  for (const client of clients) onTestFinished(() => client.close());
  return clients;
}

async function inline(storeUrl: string, clock: Clock, blobs?: MemoryBlobs): Promise<Lockd> {
  const log = blobs && { log: { ports: { blobs } } };
  const store = await openStore(storeUrl, { accessMode: "multi-process", ...log });
  const random = systemRandom(() => clock.wallMs());
  const { engine } = testEngine({
    store: store as ScriptedStore,
    clock,
    random,
    queues,
    index: () => openIndex({ store, storeUrl, clock, telemetry, publishes: false }),
    transactions: { backendHash: await backendHash({ store, storeUrl, random }) },
  });
  return clientOver(() => engine, { clock });
}

export const modes = {
  async server(clock: Clock) {
    const directory = await storeDirectory();
    const storeUrl = `disk://${directory}`;
    const index = (store: Store) =>
      openIndex({ store, storeUrl, clock, telemetry, publishes: true });
    const server = await startRealServer({ directory, clock, index });
    onTestFinished(() => server.stop());
    return twoClients(async () =>
      createClient({ endpoints: server.url, disableMtls: true, clock }),
    );
  },
  async directory(clock: Clock) {
    const directory = await storeDirectory();
    return twoClients(() => inline(`disk://${directory}`, clock));
  },
  async "shared log"(clock: Clock) {
    const blobs = new MemoryBlobs(Date.now);
    return twoClients(() => inline("aws://unused", clock, blobs));
  },
};
