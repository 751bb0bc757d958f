/** A script that was right on a release keeps its exit codes and effects, and is as quiet. */
import type { Event } from "./model.ts";
import { effectsText, type View } from "./observe.ts";
import type { Run } from "./run.ts";

/** The commands before the first wrong one are a right script too. */
export function rightEvents({ events, verdict }: Run): readonly Event[] {
  const wrong = events.findIndex((event, at) => {
    const before = events.slice(0, at);
    return missesOwnLease(event, before) || leavesKeysOfRun(event, before);
  });
  if (wrong !== -1) return events.slice(0, wrong);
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

/** True if keys of a run's transaction outlast it, as they could up to 0.6.0 after a rollback. */
function leavesKeysOfRun({ env, after }: Event, before: readonly Event[]): boolean {
  const isEnd = !env.LOCKD_KEY && Boolean(before.at(-1)?.env.LOCKD_KEY);
  const txnId = before.find((event) => event.env.LOCKD_KEY)?.env.LOCKD_CLIENT_TXN_ID;
  const isOfRun = ({ lease }: View): boolean => lease !== undefined && lease.txnId === txnId;
  const isRolledBack = before.some(
    ({ step }) => step.kind === "rollback" || (step.kind === "release" && step.rollback),
  );
  return isEnd && isRolledBack && [...after.values()].some(isOfRun);
}

/** The notes that a script may get although a release printed none. The model checks when. */
const intendedNotes = [
  /^still staged, and not committed: /,
  /^this shell still holds /,
  /^the rollback comes too late: /,
  /^warning: transaction ID has expired or was rolled back, and its changes are lost/,
  /^warning: transaction ID is local to PLACE; if PLACE is another island/,
  /^warning: the begun transaction was (committed|rolled back) earlier/,
  /^warning: this release has (committed|rolled back) the whole transaction of the script's caller/,
  /^warning: this (commit|rollback) has also released \S+, so the command of lockd run now works/,
  /^lockd run: warning: the command has left .+ staged, and not committed; /,
  /^note: this (enqueue|dequeue) is outside the transaction/,
  /^note: this is \S+ on PLACE, which this shell holds/,
];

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
  return notesOf(now).find(
    (line) => !before.includes(line) && !intendedNotes.some((pattern) => pattern.test(line)),
  );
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
