/** The rules by which a process gets over a step of the store's clock, each taken away. */
import type { Patch } from "../../patched-source.ts";

interface StepsMutant {
  readonly name: string;
  /** The check that must find it. */
  readonly property: string;
  readonly patches: readonly Patch[];
}

export const stepsMutants: readonly StepsMutant[] = [
  {
    name: "the clock remembers no step",
    property: "S1 one holder",
    patches: [["log-clock", "byMs <= stepMsMin", "true"]],
  },
  {
    name: "each opening of the log has a new clock",
    property: "S1 one holder",
    patches: [["log-requests", "ports.kept?.clock ?? ", ""]],
  },
  {
    name: "a step counts as the owner's silence",
    property: "S3 owner",
    patches: [["log-handle", "step === undefined ? Infinity", "true ? Infinity"]],
  },
  {
    name: "a step is remembered twice",
    property: "S2 free in time",
    patches: [["log-clock", "{ atMs, byMs, may", "{ atMs, byMs: 2 * byMs, may"]],
  },
];
