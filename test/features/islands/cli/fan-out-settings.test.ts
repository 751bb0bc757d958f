import { expect, test } from "vitest";
import { readSettings } from "../../../../src/cli/serve/settings.ts";
import { islandSettingsOf } from "../../../../src/features/islands/cli/island-settings.ts";

test.each([
  ["nothing", {}, {}, 2_000],
  ["the default in a generated file", {}, { "tc-fanout-attempts": 4 }, 2_000],
  ["another value in the file", {}, { "tc-fanout-attempts": 9 }, undefined],
  ["the default as a flag", { "tc-fanout-timeout": "5s" }, {}, undefined],
])("a client's wait for the fan-out, given %s", (_, given, values, expected) => {
  const flags = { self: "https://127.0.0.1:1", ...given };
  const settings = readSettings({ flags, env: {}, config: { path: undefined, values } });
  const island = islandSettingsOf(settings, {}, { hasTls: true, isRestored: false });
  expect(island?.fanOut).toMatchObject({ multiplier: 2, timeoutMs: 5_000 });
  expect(island?.fanOut.clientWaitMs).toBe(expected);
});
