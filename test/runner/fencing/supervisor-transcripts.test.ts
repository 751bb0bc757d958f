/** What `lockd run` does over time, as transcripts (test/transcripts/run). */

import path from "node:path";
import { heldSince } from "../../../src/client/leases/lease-keeper.ts";
import { type LeaseTiming, leaseTiming } from "../../../src/runner/fencing/deadlines.ts";
import {
  mayRenew,
  type SupervisorEvent,
  type SupervisorState,
  startSupervising,
  superviseStep,
} from "../../../src/runner/fencing/supervisor.ts";
import { describeTranscripts, type Interpreter, parseCommand } from "../../support/transcript.ts";

function newInterpreter(): Interpreter {
  let state: SupervisorState | undefined;
  let timing = leaseTiming(30, undefined);
  return (command) => {
    const { verb, args } = parseCommand(command);
    const now = Number(args.get("at") ?? 0);
    if (verb === "start") {
      const grace = args.has("grace") ? Number(args.get("grace")) : undefined;
      timing = leaseTiming(Number(args.get("ttl")), grace);
      state = startSupervising(timing, heldSince(now, timing.ttlSeconds * 1000));
    }
    if (state === undefined) throw new Error("a transcript begins with start");
    const step = superviseStep(state, eventOf(verb, args, timing), now);
    state = step.state;
    const effects = step.effects.map((effect) => {
      if (effect.kind === "arm_watchdog") return `watchdog kills at ${effect.killAt}`;
      return effect.kind === "say" ? `"${effect.text}"` : effect.kind;
    });
    if (verb === "ended") effects.push(`stopped: ${state.stopping ?? "no"}`);
    else if (!mayRenew(state)) effects.push("no renewals");
    return [
      `  ${effects.length === 0 ? "nothing" : effects.join(", ")}; next tick at ${step.wakeAt}`,
    ];
  };
}

function eventOf(
  verb: string,
  args: ReadonlyMap<string, string>,
  timing: LeaseTiming,
): SupervisorEvent {
  switch (verb) {
    case "renewed": {
      const ends = args.get("ends");
      const hold = heldSince(
        Number(args.get("sent")),
        timing.ttlSeconds * 1000,
        Number(ends ?? Infinity),
      );
      return { kind: "renewed", hold };
    }
    case "lost":
      return { kind: "stop", reason: "lease_lost" };
    case "unwatched":
      return { kind: "stop", reason: "unwatched" };
    case "ended":
      return { kind: "child_ended" };
    default:
      return { kind: "tick" };
  }
}

describeTranscripts(path.join(import.meta.dirname, "../../transcripts/run"), newInterpreter);
