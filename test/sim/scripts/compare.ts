/** A script that is right on the last release keeps its exit codes and effects, and is as quiet. */
import type { Event } from "./model.ts";
import { effectsText } from "./observe.ts";
import type { Run } from "./run.ts";

/** The commands before the first wrong one are a right script too. */
export function rightEvents({ events, verdict }: Run): readonly Event[] {
  return verdict.hasWrongEffect ? events.slice(0, -1) : events;
}

/** The lines of stderr, without what differs between two runs. */
function notesOf({ stderr }: Event): string[] {
  return stderr
    .replace(/\b[0-9a-v]{20}\b/g, "ID")
    .replace(/(\b\w+:\/|(?<= ))\/[^\s,;]+/g, "PLACE")
    .replace(/(?<=and released): .*/g, "")
    .split("\n");
}

/** A command that fails may explain that in other words than before. */
function addedNote(then: Event, now: Event): string | undefined {
  if (now.exitCode !== 0) return undefined;
  const before = notesOf(then);
  return notesOf(now).find((line) => !before.includes(line));
}

export interface Difference {
  /** It stays the same while the script is shrunk. */
  readonly title: string;
  readonly effects: string;
}

export function firstDifference(earlier: Run, current: Run): Difference | undefined {
  for (const [at, then] of rightEvents(earlier).entries()) {
    const now = current.events[at];
    if (now === undefined && current.verdict.hasWrongEffect) return undefined;
    const { kind } = then.step;
    if (now?.step !== then.step)
      return { title: "other commands can run than before", effects: "" };
    const effects = `    before: ${effectsText(then.after)}\n    now:    ${effectsText(now.after)}`;
    if (now.exitCode !== then.exitCode) {
      return { title: `${kind} exits with ${now.exitCode} instead of ${then.exitCode}`, effects };
    }
    if (effectsText(now.after) !== effectsText(then.after)) {
      return { title: `${kind} has other effects than before`, effects };
    }
    const added = addedNote(then, now);
    if (added !== undefined) return { title: `${kind} newly prints "${added}"`, effects: "" };
  }
  return undefined;
}
