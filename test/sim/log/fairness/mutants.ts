/** The rules that keep a shared log fair, each taken away, with writers that need the rule. */
import type { Patch } from "../../patched-source.ts";
import type { Mix } from "./mix.ts";

export interface FairnessMutant {
  readonly name: string;
  readonly bug: string;
  /** The check that must find it. */
  readonly property: string;
  readonly patches: readonly Patch[];
  readonly mix: Mix;
}

const ttlMs = 30_000;
const busy = (roundTripMs: number, count = 1) =>
  Array.from({ length: count }, () => ({ roundTripMs, thinkMs: 0 }));

export const fairnessMutants: readonly FairnessMutant[] = [
  {
    name: "no giving way",
    bug: "a busy writer goes on although it has seen the hint",
    property: "F01 renewal",
    patches: [["hint", "const pauseMsMax =", "const pauseMsMax = 0 *"]],
    mix: { isDatabase: false, writers: busy(30), holders: [{ roundTripMs: 150, ttlMs }] },
  },
  {
    name: "patient renewal",
    bug: "the renewal of a busy process waits as long as its other writes",
    property: "F01 renewal",
    patches: [["give-way", "this.#askForRenewals()", "{}"]],
    mix: {
      isDatabase: false,
      writers: busy(150, 5),
      holders: [{ roundTripMs: 150, ttlMs, isBusy: true }],
    },
  },
  {
    name: "one hint for all",
    bug: "a distant holder races with a crowd of near writers for their hint",
    property: "F01 renewal",
    patches: [["give-way", "this.#askForRenewals()", "{}"]],
    mix: { isDatabase: false, writers: busy(10, 30), holders: [{ roundTripMs: 300, ttlMs }] },
  },
  {
    name: "silent claim",
    bug: "a server that keeps losing its claim does not ask the writers to give way",
    property: "F03 claim",
    patches: [["log-standby", "handle.giveWay.noteLoss(", "void ("]],
    mix: { isDatabase: false, writers: busy(30), holders: [], server: { roundTripMs: 150 } },
  },
  {
    name: "silent reader",
    bug: "a process that never reaches the tail of the log does not ask the writers to give way",
    property: "F02 progress",
    patches: [["log-handle", "this.giveWay.noteOutrun(number)", "{}"]],
    mix: { isDatabase: false, writers: [...busy(3), ...busy(300)], holders: [] },
  },
  {
    name: "endless hint",
    bug: "writers pause for as long as a hint exists",
    property: "F02 progress",
    patches: [
      ["hint", "const hintMsMax =", "const hintMsMax = Infinity ||"],
      ["hint", "const pauseMsMax =", "const pauseMsMax = Infinity ||"],
    ],
    mix: {
      isDatabase: false,
      writers: [...busy(30), { roundTripMs: 150, thinkMs: 0, fate: "dies" }],
      holders: [],
    },
  },
  {
    name: "no gap",
    bug: "one turn follows the other, and leaves no time to a writer that takes none",
    property: "F01 renewal",
    patches: [["contention", "gapMs: ", "gapMs: 0 * "]],
    mix: {
      isDatabase: true,
      writers: busy(30, 5),
      holders: [{ roundTripMs: 30, ttlMs, isOld: true }],
    },
  },
  {
    name: "endless turn",
    bug: "a turn lasts however long its writer is silent",
    property: "F01 renewal",
    patches: [["contention", "silentMsMax: ", "silentMsMax: 1e6 * "]],
    mix: {
      isDatabase: true,
      writers: [...busy(30, 2), { roundTripMs: 30, thinkMs: 0, fate: "dies" }],
      // A longer lease outlasts the wait for the turn, after which its holder races.
      holders: [{ roundTripMs: 30, ttlMs: 10_000 }],
    },
  },
];
