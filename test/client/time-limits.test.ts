/** The suites with real servers stretch these limits for busy machines, so they are pinned here. */
import { expect, test } from "vitest";
import { resolveHttpOptions } from "../../src/client/transports/http/http-options.ts";

test.each([
  ["one endpoint", "http://127.0.0.1:1", 15_000],
  ["several endpoints", "http://127.0.0.1:1,http://127.0.0.1:2", 3_000],
])("the default limits of a client with %s", (_title, endpoints, httpTimeoutMs) => {
  expect(resolveHttpOptions({ endpoints })).toMatchObject({
    httpTimeoutMs,
    fullTimeoutMs: 15_000,
    keepAliveTimeoutMs: 5_000,
    closeTimeoutMs: 5_000,
  });
});
