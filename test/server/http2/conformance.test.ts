/** The cases in which bodies, waits and streams matter, over HTTP/2. */

import { afterAll, describe } from "vitest";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { attachmentCases, uploadCases } from "../../conformance/attachment-cases.ts";
import { httpEnqueueCases } from "../../conformance/http/delivery-cases.ts";
import { httpErrorOrderCases } from "../../conformance/http/error-order-cases.ts";
import { HttpFixture } from "../../conformance/http/http-fixture.ts";
import { httpObserverCases } from "../../conformance/http/settle-cases.ts";
import { describeLockd, patient } from "../../conformance/lockd-suite.ts";
import { queryCases } from "../../conformance/query-cases.ts";
import { subscribeCases } from "../../conformance/queue-state-cases.ts";
import { fusedCases, updateCases } from "../../conformance/state-cases.ts";
import { startRealServer } from "../../support/real-server.ts";
import { startHttp2Bridge } from "./http2-bridge.ts";

const server = await startRealServer({});
const bridge = await startHttp2Bridge(server.lockd);

afterAll(async () => {
  await bridge.close();
  await server.stop();
});

describeLockd("over HTTP/2", async () => {
  const lockd = new HttpLockd({ ...patient, endpoints: bridge.url });
  return { lockd, close: () => lockd.close() };
}, [updateCases, fusedCases, uploadCases, attachmentCases, queryCases, subscribeCases]);

describe.concurrent("raw requests over HTTP/2", () => {
  const http = Object.assign(new HttpFixture(), { url: bridge.url });
  for (const cases of [httpErrorOrderCases, httpEnqueueCases, httpObserverCases]) cases(http);
});
