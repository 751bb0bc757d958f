/** A script that was right on an earlier release keeps its exit codes and its effects. */
import type { Event } from "./model.ts";
import { effectsText } from "./observe.ts";
import type { Run } from "./run.ts";

/** The commands before the first wrong one are a right script too. */
export function rightEvents({ events, verdict }: Run): readonly Event[] {
  const refused = events.findIndex((event, at) => missesOwnLease(event, events.slice(0, at)));
  if (refused !== -1) return events.slice(0, refused);
  return verdict.hasWrongEffect ? events.slice(0, -1) : events;
}

/** True if a command asks for the lease or the island of a key that its script has acquired. */
function missesOwnLease({ step, stderr }: Event, before: readonly Event[]): boolean {
  if (!("naming" in step) || !/another island; add --|--lease is required/.test(stderr))
    return false;
  const last = before.findLast(
    (event) =>
      event.exitCode === 0 &&
      (event.step.kind === "acquire" ||
        (event.step.kind === "release" && event.step.naming !== "plain")) &&
      event.step.key === step.key,
  );
  return last?.step.kind === "acquire" || stderr.includes("another island");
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
  }
  return undefined;
}
