/**
 * A process that uses a store and its index, and closes both when it is told to. Arguments:
 * directory, access mode.
 */
import { once } from "node:events";
import { openIndex } from "../../src/features/query/storage/open-index.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { type AccessMode, openStore } from "../../src/storage/open.ts";

const [directory = "", accessMode = "multi-process"] = process.argv.slice(2);
const storeUrl = `disk://${directory}`;
const store = await openStore(storeUrl, { accessMode: accessMode as AccessMode });
const bytes = Buffer.from("one");
await store.apply([{ kind: "put", name: "k/1", bytes, when: { kind: "any" } }]);
const clock = new SystemClock();
const index = openIndex({ store, storeUrl, clock, telemetry: silentTelemetry, publishes: false });
await index.flush("default").catch(() => undefined);
process.send?.("ready");
await once(process, "message");
process.disconnect?.();
await index.close();
await store.close();
process.exitCode = 7;
