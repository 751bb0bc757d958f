import { expect, test } from "vitest";
import { UsageError } from "../../src/api/usage-error.ts";
import { configJson } from "../../src/cli/serve/settings.ts";
import { protectionOf, type SettingFlags } from "../support/protection-settings.ts";

const off = { soft: 0, hard: 0 };
const guard = { threshold: 5, windowMs: 30_000, blockMs: 300_000, probeMs: 10_000 };

test("the defaults, of which none counts as chosen", () => {
  const plan = protectionOf();
  expect(plan.guard).toEqual(guard);
  expect(plan.shedding).toMatchObject({
    limits: {
      queue: off,
      lock: off,
      query: off,
      rssBytes: off,
      swapBytes: off,
      swapPercent: off,
      consumer: { soft: 96, hard: 128 },
      memoryPercent: { soft: 75, hard: 85 },
      cpuPercent: { soft: 70, hard: 85 },
      loadMultiplier: { soft: 4, hard: 8 },
    },
    delaysMs: { soft_arm: 50, engaged: 250, recovery: 200 },
    hasChosenDelays: false,
    waitMsMax: 5_000,
    recoverySamples: 5,
    headroomPercent: 15,
    sampleMs: 200,
    logMs: 15_000,
  });
  expect(Object.values(plan.shedding?.chosenLimits ?? {})).toEqual(Array(10).fill(off));
});

test("a generated config file changes nothing, on any listener", () => {
  const file = configJson({});
  expect(protectionOf({}, { file })).toEqual(protectionOf());
  expect(protectionOf({}, { file, isPlainLoopback: true }).guard).toBeUndefined();
  expect(protectionOf({ "listen-proto": "unix" }, { file }).guard).toBeUndefined();
});

test("a flag, a variable or another value in the file chooses one limit, not its pair", () => {
  const chosen = (...given: Parameters<typeof protectionOf>) =>
    protectionOf(...given).shedding?.chosenLimits.cpuPercent;
  expect(chosen({ "qrf-cpu-hard-limit": "85" })).toEqual({ soft: 0, hard: 85 });
  expect(chosen({}, { env: { LOCKD_QRF_CPU_SOFT_LIMIT: "70" } })).toEqual({ soft: 70, hard: 0 });
  expect(chosen({}, { file: { "qrf-cpu-hard-limit": 92.5 } })).toEqual({ soft: 0, hard: 92.5 });
});

test("soft limits of calls follow from the hard ones", () => {
  const { shedding } = protectionOf({
    "qrf-queue-hard-limit": "10",
    "qrf-lock-soft-limit": "30",
    "qrf-lock-hard-limit": "20",
    "qrf-query-soft-limit": "3",
    "qrf-queue-consumer-hard-limit": "40",
    "qrf-memory-hard-limit": "2KiB",
  });
  const expected = {
    queue: { soft: 10, hard: 10 },
    lock: { soft: 20, hard: 20 },
    query: { soft: 3, hard: 0 },
    consumer: { soft: 30, hard: 40 },
    rssBytes: { soft: 0, hard: 2_048 },
  };
  expect(shedding).toMatchObject({ limits: expected, chosenLimits: expected });
});

test("0 turns a CPU limit off, and leaves other settings at their defaults", () => {
  const cpu = protectionOf({ "qrf-cpu-soft-limit": "0" }).shedding?.limits.cpuPercent;
  expect(cpu).toEqual({ soft: 0, hard: 85 });
  const zeros = protectionOf({
    "connguard-probe-timeout": "0",
    "connguard-failure-window": "0s",
    "lsf-sample-interval": "0",
    "qrf-memory-soft-limit-percent": "0",
    "qrf-memory-hard-limit-percent": "-1",
    "qrf-memory-strict-headroom-percent": "0",
    "qrf-load-soft-limit-multiplier": "0",
    "qrf-recovery-samples": "0",
  });
  expect(zeros).toEqual(protectionOf());
});

test("the guard is off on plain loopback unless asked for; both parts can be turned off", () => {
  const local = { isPlainLoopback: true };
  expect(protectionOf({}, local).guard).toBeUndefined();
  expect(protectionOf({ "connguard-enabled": "true" }, local).guard).toEqual(guard);
  const none = protectionOf({ "connguard-enabled": "false", "qrf-disabled": "true" });
  expect(none).toEqual({ guard: undefined, shedding: undefined });
});

test.each<[SettingFlags, string]>([
  [{ "listen-proto": "unix", "connguard-enabled": "true" }, "connguard-enabled needs a TCP"],
  [{ "connguard-failure-threshold": "1" }, 'connguard-failure-threshold "1" must be'],
  [{ "connguard-block-duration": "long" }, 'connguard-block-duration "long" is not'],
  [{ "lsf-log-interval": "-1s" }, 'lsf-log-interval "-1s" must not be negative'],
  [{ "qrf-memory-strict-headroom-percent": "-1" }, 'headroom-percent "-1" must be a number'],
  [{ "qrf-cpu-soft-limit": "70%" }, 'qrf-cpu-soft-limit "70%" must be a number'],
  [{ "qrf-swap-hard-limit": "much" }, 'qrf-swap-hard-limit "much" is not a size'],
  [{ "qrf-lock-hard-limit": "1.5", "qrf-disabled": "true" }, 'qrf-lock-hard-limit "1.5" must be'],
])("%j is refused", (flags, message) => {
  expect(() => protectionOf(flags)).toThrow(message);
  expect(() => protectionOf(flags)).toThrow(UsageError);
});
