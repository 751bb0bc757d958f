import { expect, test } from "vitest";
import { SignalEchoes } from "../../../src/cli/run/signals.ts";

test("a signal that comes twice at once is one request, a later one is another", () => {
  const echoes = new SignalEchoes();
  expect(echoes.isEcho("SIGTERM", 1_000)).toBe(false);
  expect(echoes.isEcho("SIGTERM", 1_010)).toBe(true);
  expect(echoes.isEcho("SIGHUP", 1_011)).toBe(true);
  expect(echoes.isEcho("SIGINT", 1_012)).toBe(false);
  expect(echoes.isEcho("SIGTERM", 1_400)).toBe(false);
});

test("holding Ctrl-C down does not count as a single request forever", () => {
  const echoes = new SignalEchoes();
  const times = Array.from({ length: 20 }, (_, at) => at * 30);
  expect(times.filter((at) => !echoes.isEcho("SIGINT", at))).toEqual([0, 120, 240, 360, 480]);
});

test("SIGHUP alone is a request like any other", () => {
  expect(new SignalEchoes().isEcho("SIGHUP", 5)).toBe(false);
});
