import { expect, test } from "vitest";
import { telemetryOf } from "../../../src/ports/telemetry.ts";
import { warnIfNameIsLoopback } from "../../../src/server/node/loopback-warnings.ts";

test.each([
  ["eu", "127.0.1.1", true],
  ["eu", "[::1]", true],
  ["eu", "192.0.2.1", false],
  ["localhost", "127.0.0.1", false],
  ["127.0.0.1", "127.0.0.1", false],
  ["::1", "[::1]", false],
  ["", "[::]", false],
])("--listen %s, bound to %s, warns: %s", (host, bound, warns) => {
  const events: string[] = [];
  const telemetry = telemetryOf((level) => (_sys, event) => void events.push(`${level} ${event}`));
  warnIfNameIsLoopback({ proto: "tcp", host, port: 9341 }, `https://${bound}:9341`, telemetry);
  expect(events).toEqual(warns ? ["warn listen.loopback"] : []);
});
