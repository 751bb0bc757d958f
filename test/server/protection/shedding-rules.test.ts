import { describe, expect, test } from "vitest";
import type { QrfState } from "../../../src/api/observation.ts";
import type { LoadClass } from "../../../src/server/protection/calls-in-flight.ts";
import {
  delayMsOf,
  disengaged,
  isPaced,
  type Limits,
  nextStatus,
  type Reading,
  type SheddingStatus,
} from "../../../src/server/protection/shedding-rules.ts";

const limits: Limits = {
  queue: { soft: 40, hard: 80 },
  consumer: { soft: 60, hard: 70 },
  lock: { soft: 10, hard: 20 },
  query: { soft: 4, hard: 8 },
  memoryPercent: { soft: 75, hard: 85 },
  rssBytes: { soft: 1_000, hard: 2_000 },
  swapPercent: { soft: 30, hard: 60 },
  swapBytes: { soft: 100, hard: 200 },
  cpuPercent: { soft: 70, hard: 85 },
  loadMultiplier: { soft: 4, hard: 8 },
};

function reading(values: Partial<Reading>): Reading {
  const zeros = Object.fromEntries(Object.keys(limits).map((measure) => [measure, 0]));
  return { ...zeros, producer: 0, ...values } as Reading;
}

function statusAfter(
  state: QrfState,
  readings: readonly Partial<Reading>[],
  those = limits,
): SheddingStatus {
  const first: SheddingStatus = { state, reason: "earlier", healthy: 0 };
  return readings.reduce((status, one) => nextStatus(status, reading(one), those, 3), first);
}

describe("the state", () => {
  const hard = { lock: 20 };
  const soft = { lock: 10 };
  const idle = {};

  test.each<[QrfState, string]>([
    ["disengaged", "engaged soft_arm disengaged disengaged"],
    ["soft_arm", "engaged soft_arm soft_arm disengaged"],
    ["engaged", "engaged engaged engaged recovery"],
    ["recovery", "engaged soft_arm recovery disengaged"],
  ])("from %s, after a hard, a soft, two and three healthy readings: %s", (state, expected) => {
    const runs = [[hard], [soft], [idle, idle], [idle, idle, idle]];
    expect(runs.map((run) => statusAfter(state, run).state).join(" ")).toBe(expected);
  });

  test("hard limits give the reason before soft ones, each in a fixed order", () => {
    const reasons = (level: "soft" | "hard") =>
      Object.keys(limits).map((_, from) => {
        const rest = Object.entries(limits).slice(from);
        const values = Object.fromEntries(rest.map(([name, limit]) => [name, limit[level]]));
        return statusAfter("disengaged", [values]).reason;
      });
    const calls = ["queue_inflight", "queue_consumer", "lock_inflight", "query_inflight"];
    const names = [...calls, "memory", "memory", "swap", "swap", "cpu", "load"];
    expect(reasons("soft")).toEqual(names.map((name) => `${name}_soft`));
    expect(reasons("hard")).toEqual(names.map((name) => `${name}_hard`));
    expect(statusAfter("disengaged", [{ queue: 40, loadMultiplier: 8 }]).reason).toBe("load_hard");
  });

  test("engaged keeps its reason over a soft limit, and relaxing has reasons of its own", () => {
    expect(statusAfter("disengaged", [hard, { cpuPercent: 70 }]).reason).toBe("lock_inflight_hard");
    expect(statusAfter("engaged", Array(5).fill(idle))).toMatchObject({
      reason: "metrics recovering",
    });
    expect(statusAfter("engaged", Array(6).fill(idle))).toMatchObject({
      reason: "metrics stabilised",
    });
  });

  test("healthy readings count only in a row", () => {
    for (const between of [soft, { lock: 6 }]) {
      expect(statusAfter("engaged", [idle, idle, between, idle, idle]).state).toBe("engaged");
    }
  });

  test.each<[Partial<Reading>, Partial<Reading>]>([
    [{ lock: 5 }, { lock: 6 }],
    [{ query: 2 }, { query: 3 }],
    [{ consumer: 30 }, { consumer: 31 }],
    [
      { queue: 20, producer: 1 },
      { queue: 21, producer: 1 },
    ],
    [{ queue: 39 }, { queue: 40 }],
    [{ memoryPercent: 65 }, { memoryPercent: 66 }],
    [{ swapPercent: 20 }, { swapPercent: 21 }],
    [{ cpuPercent: 60 }, { cpuPercent: 61 }],
    [{ rssBytes: 500 }, { rssBytes: 501 }],
    [{ swapBytes: 50 }, { swapBytes: 51 }],
    [{ loadMultiplier: 2 }, { loadMultiplier: 2.1 }],
  ])("%j is healthy, %j is not", (healthy, tense) => {
    expect(statusAfter("soft_arm", Array(3).fill(healthy)).state).toBe("disengaged");
    expect(statusAfter("soft_arm", Array(3).fill(tense)).state).toBe("soft_arm");
  });

  test("a limit of 0 is neither exceeded nor in the way of recovery", () => {
    const off = { ...limits, cpuPercent: { soft: 0, hard: 0 } };
    expect(statusAfter("soft_arm", Array(3).fill({ cpuPercent: 100 }), off).state).toBe(
      "disengaged",
    );
  });
});

test.each<[QrfState, Partial<Reading>, string]>([
  ["disengaged", { lock: 20, cpuPercent: 100 }, ""],
  ["recovery", {}, ""],
  ["soft_arm", { lock: 10 }, "lock"],
  ["soft_arm", { query: 4, lock: 9 }, "query"],
  ["soft_arm", { cpuPercent: 70 }, "producer lock query"],
  ["soft_arm", { memoryPercent: 75, lock: 2, query: 1, queue: 1 }, "lock"],
  ["soft_arm", { swapBytes: 100, lock: 2, query: 1, queue: 2 }, "producer lock"],
  ["soft_arm", { queue: 40, consumer: 30, producer: 10 }, "producer"],
  ["engaged", { queue: 40, consumer: 30, producer: 10 }, "producer consumer ack"],
  ["recovery", { queue: 40, consumer: 30, producer: 10 }, "producer consumer ack"],
  ["engaged", { queue: 40, consumer: 40 }, "producer"],
  ["engaged", { queue: 40, consumer: 20, producer: 20 }, "producer"],
  ["soft_arm", { queue: 120, consumer: 60, producer: 60 }, "producer consumer ack"],
  ["engaged", { queue: 121, consumer: 60, producer: 61 }, "producer"],
  ["engaged", { queue: 170, consumer: 70, producer: 100 }, "producer consumer ack"],
])("in %s, %j paces: %s", (state, values, expected) => {
  const loads: LoadClass[] = ["producer", "consumer", "ack", "lock", "query"];
  const paced = loads.filter((load) => isPaced(load, state, reading(values), limits));
  expect(paced.join(" ")).toBe(expected);
});

describe("the delay", () => {
  const delaysMs = { soft_arm: 50, engaged: 250, recovery: 200 };
  const delay = (load: LoadClass, state: QrfState, lock: number, delays = delaysMs) => {
    const status = { ...disengaged, state, measure: "lock" } as const;
    return delayMsOf(load, status, reading({ lock }), { limits, delaysMs: delays });
  };

  test("grows from a tenth of the base at the soft limit to all of it at the hard one", () => {
    expect([10, 15, 19].map((lock) => delay("lock", "soft_arm", lock))).toEqual([5, 25, 45]);
    expect([10, 20, 99].map((lock) => delay("lock", "engaged", lock))).toEqual([25, 250, 250]);
  });

  test("of consumers and acks is that of recovery while engaged", () => {
    expect([delay("consumer", "engaged", 20), delay("ack", "engaged", 20)]).toEqual([200, 200]);
    expect(delay("ack", "soft_arm", 20)).toBe(50);
  });

  test("has a minimum in each state", () => {
    const none = { soft_arm: 0, engaged: 0, recovery: 0 };
    const states = ["soft_arm", "engaged", "recovery"] as const;
    expect(states.map((state) => delay("lock", state, 10, none))).toEqual([2, 10, 5]);
  });

  test("is the whole base where the limits give no scale", () => {
    const options = { limits: { ...limits, lock: { soft: 10, hard: 0 } }, delaysMs };
    const recovering = statusAfter("engaged", [{}, {}, {}]);
    const armed = statusAfter("recovery", [{ lock: 10 }]);
    expect(delayMsOf("lock", recovering, reading({}), options)).toBe(200);
    expect(delayMsOf("lock", armed, reading({ lock: 10 }), options)).toBe(50);
  });
});
