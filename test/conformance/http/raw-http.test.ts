/** The HTTP protocol, checked with raw requests on every store that a server may have. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { openIndex } from "../../../src/features/query/storage/open-index.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { httpDequeueCases, httpEnqueueCases, httpSubscribeCases } from "./delivery-cases.ts";
import { httpErrorOrderCases } from "./error-order-cases.ts";
import { describeHttp } from "./http-fixture.ts";
import { httpAcquireCases, httpHoldingCases } from "./lease-cases.ts";
import { httpIndexCases, httpQueryCases } from "./query-cases.ts";
import { httpObserverCases, httpSettleCases, httpStateCases } from "./settle-cases.ts";
import { httpReadingCases, httpRemovalCases, httpUpdateCases } from "./state-cases.ts";

const groups = [
  httpAcquireCases,
  httpHoldingCases,
  httpUpdateCases,
  httpReadingCases,
  httpRemovalCases,
  httpErrorOrderCases,
  httpEnqueueCases,
  httpDequeueCases,
  httpSubscribeCases,
  httpObserverCases,
  httpSettleCases,
  httpStateCases,
  httpQueryCases,
];

async function inDirectory(): Promise<{ directory: string; close: () => Promise<void> }> {
  const directory = await mkdtemp(path.join(tmpdir(), "lockd-raw-http-"));
  return { directory, close: () => rm(directory, { recursive: true, force: true }) };
}

describeHttp("raw HTTP on mem://", async () => ({}), groups);

describeHttp("raw HTTP on disk://", inDirectory, groups);

describeHttp("raw HTTP on disk:// with its index", async () => {
  const setUp = await inDirectory();
  const storeUrl = `disk://${setUp.directory}`;
  const random = systemRandom();
  const shared = { storeUrl, clock: new SystemClock(), random, telemetry: silentTelemetry };
  return { ...setUp, index: (store) => openIndex({ ...shared, store, publishes: false }) };
}, [httpIndexCases]);
