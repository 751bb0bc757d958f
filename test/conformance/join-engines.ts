/** Engines for the table of joins, which stand for processes that use a store without a server. */
import { Engine } from "../../src/engine/engine.ts";
import { systemRandom } from "../../src/platform/random.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { Store } from "../../src/ports/store.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { backendHash, openStore } from "../../src/storage/open.ts";
import type { Defer } from "./join-suite.ts";

/** Two engines with the default settings, each on a handle of its own. */
export async function twoEngines(
  storeUrl: string,
  clock: Clock,
  defer: Defer,
  open = (): Promise<Store> | Store => openStore(storeUrl, { accessMode: "multi-process" }),
): Promise<readonly [Engine, Engine]> {
  async function start(): Promise<Engine> {
    const store = await open();
    const random = systemRandom();
    const engine = new Engine({
      store,
      clock,
      random,
      telemetry: silentTelemetry,
      defaultNamespace: "default",
      jsonBytesMax: 1024 * 1024,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 60,
      transactions: { backendHash: await backendHash({ store, storeUrl, random }) },
    });
    defer(() => engine.close());
    return engine;
  }
  return [await start(), await start()];
}
