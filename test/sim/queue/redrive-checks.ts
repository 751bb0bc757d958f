/**
 * Checks in the store that a redrive of all letters keeps the order of each group, and takes each
 * letter once. Such a redrive is a *walk*: a series of calls, each with the cursor of the last one.
 *
 * The store does not show which call has made a write. So a write is wrong only if it is wrong for
 * every call that can have made it.
 */
import type { Evidence, Report } from "./checks.ts";
import { textOf } from "./history.ts";
import type { Death, Removal, Written } from "./ledger.ts";
import type { QueueOperation } from "./queue-network.ts";

interface Redrive {
  readonly letter: Removal;
  /** A message of a group has a new id. */
  readonly arrival: Written;
  /** The calls that can have made the write. */
  readonly calls: readonly QueueOperation[];
}

export function checkRedrives(evidence: Evidence, report: Report): void {
  const redrives = redrivesIn(evidence);
  for (const redrive of redrives) {
    const { messageId, atMs } = redrive.letter;
    const passed = passedBy(evidence, redrive);
    if (passed !== undefined) {
      const text = `was redriven at ${atMs.toFixed(1)}, before ${passed.messageId} of its group`;
      report("P08 redrive order", messageId, text);
    }
    // A redrive tells its own messages by the times in their ids.
    if (evidence.clockFaults) continue;
    const walk = onlyWalkOf(evidence, redrive);
    const earlier = redrives.find(
      (one) =>
        one.arrival.messageId === messageId &&
        one.letter.atMs < atMs &&
        onlyWalkOf(evidence, one) === walk,
    );
    if (walk !== undefined && earlier !== undefined) {
      report("P08 redrive once", messageId, `died again, and was redriven again by ${walk}`);
    }
  }
}

/** How many calls have redriven payloads of one group from both sides of the inline limit. */
export function mixedRedrives(evidence: Evidence): number {
  const grouped = redrivesIn(evidence).filter(
    ({ letter, calls }) => letter.message.group !== undefined && calls.length === 1,
  );
  const pages = Map.groupBy(
    grouped,
    ({ letter, calls }) => `${calls[0]?.id} ${letter.message.group}`,
  );
  const kindOf = ({ letter }: Redrive): string => letter.message.payload.location.kind;
  return [...pages.values()].filter((page) => new Set(page.map(kindOf)).size > 1).length;
}

function redrivesIn({ ledger, history }: Evidence): readonly Redrive[] {
  return ledger.removals.flatMap((letter) => {
    const { kind, queue, messageId, atMs, payload } = letter;
    if (kind !== "letter") return [];
    const arrival = ledger.arrivals.find(
      (one) => one.atMs === atMs && one.queue === queue && one.payload === payload,
    );
    if (arrival === undefined) return [];
    const death = ledger.deaths.findLast((one) => one.messageId === messageId && one.atMs < atMs);
    // The writes of a call that has failed may land later, but it has read its letters before.
    const calls = history
      .changesOf("redrive", { queue, id: messageId })
      .filter(({ invokedMs, returnedMs, outcome }) => {
        const neededUntilMs = outcome?.kind === "ok" ? atMs : (death?.atMs ?? 0);
        return invokedMs <= atMs && neededUntilMs <= returnedMs;
      });
    return { letter, arrival, calls };
  });
}

/** A letter that was sent earlier to the same group, was dead before the walk, and still is. */
function passedBy({ ledger, history }: Evidence, { letter, calls }: Redrive): Death | undefined {
  const { queue, messageId, message, atMs } = letter;
  if (message.group === undefined || calls.some(({ about }) => !about.walk)) return undefined;
  const walks = new Set(calls.map(({ about }) => about.walk));
  const beganMs = history.changes.find(({ about }) => walks.has(about.walk))?.invokedMs ?? 0;
  const deathBeforeWalk = ({ messageId: id }: Written): Death | undefined => {
    const isIt = (one: Death | Removal): boolean => one.messageId === id;
    const leftMs = ledger.removals.find((one) => one.kind === "letter" && isIt(one))?.atMs;
    if ((leftMs ?? Number.POSITIVE_INFINITY) < beganMs) return undefined;
    return ledger.deaths.find((one) => isIt(one) && one.atMs < beganMs);
  };
  const group = ledger.arrivals.filter(
    (one) => one.queue === queue && one.message.group === message.group,
  );
  const ahead = group.slice(
    0,
    group.findIndex((one) => one.messageId === messageId),
  );
  const deaths = ahead.map(deathBeforeWalk);
  return deaths.find((other, at) => {
    // A redrive skips a letter whose unique key is taken.
    if (other === undefined || other.letter.unique !== undefined) return false;
    // Ids do not always follow the order of the group. That order is known only from each letter's
    // link to the message before it, and is lost where a message between two letters has gone.
    if (other.messageId > messageId && deaths.slice(at).includes(undefined)) return false;
    return !ledger.removals.some(
      (one) => one.kind === "letter" && one.messageId === other.messageId && one.atMs <= atMs,
    );
  });
}

/** Undefined if several walks can have made the write. A duplicated request starts one of its own. */
function onlyWalkOf({ history }: Evidence, { calls }: Redrive): string | undefined {
  const [walk, ...others] = new Set(calls.map((call) => textOf(call, "walk")));
  if (walk === undefined || others.length > 0) return undefined;
  const pages = history.changes.filter(({ about }) => about.walk === walk);
  return new Set(pages.map(({ about }) => about.cursor)).size === pages.length ? walk : undefined;
}
