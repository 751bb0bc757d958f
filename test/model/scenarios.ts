/**
 * How runs begin, and what may happen in them. Most scenarios crowd a few kinds of event into a
 * short time, so that they overlap; the last has nearly all of them.
 */
import type { EventName } from "./events.ts";
import type { FaultRates, RequestKind } from "./simulation.ts";

/** Up to `most` events, at the stores named in `at`, within that part of the run. */
export interface ScheduledEvents {
  readonly name: EventName;
  readonly most: number;
  readonly within: readonly [from: number, to: number];
  readonly at: string | undefined;
}

export interface Scenario {
  /**
   * One is drawn. Each word is a cluster, `islands/voters`; a word without a slash is stores that
   * belong to none. Names from W on are witnesses.
   */
  readonly casts: readonly string[];
  readonly events: readonly ScheduledEvents[];
  readonly slowKinds: readonly RequestKind[];
  /** Fault rates that are fixed, and not drawn. */
  readonly faults?: Partial<FaultRates>;
  readonly txns: number;
  /** The longest time over which the events are spread; a step takes up to 1. */
  readonly span: number;
}

const always = [0, 1] as const;
const first = [0, 0.05] as const;
const early = [0, 0.3] as const;
const late = [0.5, 1] as const;

function some(
  name: EventName,
  most: number,
  within: ScheduledEvents["within"] = always,
  at?: string,
) {
  return { name, most, within, at };
}

/** Nothing is lost, and no outcome is ever stored, so that every response rests on the votes. */
const quiet = { loss: 0, late: 0, stall: 0.01, silence: 1 };

const outages = [some("crash", 2), some("cut", 2)];

export const scenarios = {
  contest: {
    casts: ["ABC/ABC", "AB/ABW", "AB/A", "ABCDE/ABCDE"],
    events: [some("stage", 3, early), some("ask", 6), ...outages],
    slowKinds: ["vote"],
    txns: 1,
    span: 10,
  },
  change: {
    casts: ["ABC/ABC WX", "AB/ABW X", "ABCD/ABC W", "AB/A WX"],
    events: [some("ask", 14), some("name", 5), some("reconcile", 6), ...outages],
    slowKinds: ["vote", "scan", "page", "last page"],
    txns: 3,
    span: 60,
  },
  oneChange: {
    casts: ["ABC/ABC WXYZ"],
    events: [some("ask", 20, [0, 0.1]), some("name", 1, [0.1, 0.2]), some("ask", 30, late)],
    slowKinds: [],
    faults: { ...quiet, quit: 0.3 },
    txns: 14,
    span: 70,
  },
  twoChanges: {
    casts: ["ABC/ABC WXY"],
    events: [some("ask", 16, [0, 0.5]), some("name", 5, early)],
    slowKinds: ["scan", "last page"],
    txns: 12,
    span: 30,
  },
  shrinking: {
    casts: ["ABC/ABC W"],
    events: [some("name", 8), some("cut", 2, early), some("empty", 2, late)],
    slowKinds: ["scan", "last page"],
    txns: 1,
    span: 60,
  },
  damage: {
    casts: ["ABC/ABC", "AB/ABW", "ABCD/ABC"],
    events: [
      some("stage", 3, early),
      some("ask", 8),
      some("reconcile", 8),
      ...outages,
      some("backUp", 3, early),
      some("restore", 2),
      some("empty", 1),
    ],
    slowKinds: ["vote", "page", "invitation"],
    txns: 2,
    span: 80,
  },
  forget: {
    casts: ["ABC/ABC W", "AB/ABW X", "AB/A WX"],
    events: [
      some("stage", 5),
      some("ask", 12),
      some("forget", 4),
      some("name", 2),
      some("reconcile", 4),
      ...outages,
    ],
    slowKinds: ["close", "watermark", "page", "vote"],
    txns: 2,
    span: 80,
  },
  handedMarks: {
    casts: ["AB/A WX"],
    events: [some("ask", 3, first), some("forget", 2, [0.1, 0.2], "A"), some("name", 2, late, "A")],
    slowKinds: ["poll"],
    txns: 1,
    span: 40,
  },
  firstStart: {
    casts: ["ABC", "AB", "ABCD"],
    events: [
      some("reconcile", 10),
      some("stage", 3, late),
      some("ask", 6, late),
      some("empty", 1),
      ...outages,
    ],
    slowKinds: ["poll", "page", "last page"],
    faults: { standby: 0.2 },
    txns: 2,
    span: 25,
  },
  rivalFounders: {
    casts: ["ABC"],
    events: [some("reconcile", 6, first), some("reconcile", 8), some("ask", 4, late)],
    slowKinds: [],
    faults: { standby: 0.4 },
    txns: 2,
    span: 30,
  },
  lone: {
    casts: ["A/A B/B", "A/A B/B C/C", "AB/A C/C"],
    events: [
      some("stage", 6),
      some("ask", 14),
      some("reconcile", 16),
      some("forget", 1),
      ...outages,
    ],
    slowKinds: ["invitation", "vote", "scan"],
    txns: 4,
    span: 60,
  },
  rivals: {
    casts: ["A/A B/B C/C"],
    events: [some("stage", 3, first, "BC"), some("reconcile", 50), some("forget", 16, always, "A")],
    slowKinds: [],
    faults: { slowKind: "invitation", loss: 0.1, stall: 0.01 },
    txns: 2,
    span: 100,
  },
  backup: {
    casts: ["A/A B/B", "AB/A C/C"],
    events: [
      some("stage", 4, first),
      some("backUp", 3, [0.1, 0.2]),
      some("restore", 2, late),
      some("reconcile", 12),
      some("ask", 6),
    ],
    slowKinds: ["invitation"],
    txns: 2,
    span: 80,
  },
  newcomer: {
    casts: ["AB/ABW C/C", "AB/W C/C", "AB/A C/C"],
    events: [
      some("stage", 2, first, "C"),
      some("reconcile", 12, always, "A"),
      some("forget", 2, first, "B"),
      some("forget", 1),
      some("ask", 1),
      ...outages,
    ],
    slowKinds: ["close", "close", "watermark", "invitation"],
    txns: 2,
    span: 50,
  },
  staleMark: {
    casts: ["AB/W C/C"],
    events: [
      some("stage", 2, first, "C"),
      some("backUp", 2, first, "A"),
      some("forget", 2, first, "B"),
      some("restore", 2, [0.1, 0.2]),
      some("reconcile", 12, [0.2, 1], "A"),
    ],
    slowKinds: [],
    txns: 2,
    span: 50,
  },
  arrival: {
    casts: ["AB/A C/C"],
    events: [
      some("ask", 10, first, "C"),
      some("reconcile", 30, always, "A"),
      some("ask", 20, late),
    ],
    slowKinds: [],
    faults: { ...quiet, stall: 0.06, quit: 0, slowWrite: 0 },
    txns: 8,
    span: 80,
  },
  recovery: {
    casts: ["ABC/ABC", "ABCD/ABC", "AB/ABW"],
    events: [
      some("stage", 2, early),
      some("ask", 8, early),
      some("name", 2, [0.15, 0.3]),
      some("lose", 6, [0.3, 0.31], "ABW"),
      some("recover", 4, [0.31, 0.32]),
      some("reconcile", 12, [0.3, 1]),
      some("ask", 10, [0.35, 1]),
      some("bringBack", 3, late),
      some("name", 2, late),
    ],
    slowKinds: ["page", "vote"],
    txns: 3,
    span: 80,
  },
  survivors: {
    casts: ["ABCD/ABC"],
    events: [
      some("ask", 10, first, "AB"),
      some("name", 1, [0.08, 0.12], "AB"),
      some("lose", 5, [0.3, 0.31], "AB"),
      some("recover", 2, [0.31, 0.32], "CD"),
      some("reconcile", 6, [0.32, 0.5], "CD"),
      some("ask", 24, [0.35, 0.8], "C"),
    ],
    slowKinds: [],
    faults: { slowKind: "page", silence: 0.5, quit: 0, stall: 0.01 },
    txns: 6,
    span: 80,
  },
  everything: {
    casts: ["AB/ABW C/C D X", "A/A B/B C D W", "ABC/ABC D/D W"],
    events: [
      some("stage", 8),
      some("ask", 16),
      some("reconcile", 24),
      some("name", 3),
      some("forget", 3),
      some("backUp", 3),
      some("restore", 1),
      some("empty", 1),
      ...outages,
    ],
    slowKinds: ["vote", "poll", "scan", "page", "last page", "invitation", "close", "watermark"],
    txns: 4,
    span: 250,
  },
} as const satisfies Record<string, Scenario>;

export type ScenarioName = keyof typeof scenarios;
