/** The tool `overview`. */
import type { Overview } from "../../index.ts";
import type { Agent } from "./agent.ts";
import { quoted, quotingNote, timeText } from "./results.ts";
import { taskSummary } from "./tasks.ts";

/** The locks that an overview names. Of each it names two waiters, and 120 characters of a name. */
const shownLocksMax = 10;
const short = (text = ""): string => quoted(text, 120);

export async function overview(agent: Agent): Promise<string> {
  const { lockd, owner, holdings, signal } = agent;
  const request = { namespaces: [lockd.namespace], order: "name", limit: shownLocksMax };
  const seen = await lockd.observation.overview(request, { signal });
  const { awaited = [], leases, counts, complete } = seen;
  // The keys that somebody waits for come first.
  const others = leases.filter(({ key }) => !awaited.some((one) => one.key === key));
  const {
    ready = 0,
    inFlight = 0,
    delayed = 0,
    dead = 0,
    atLeast,
    paused,
  } = await taskSummary(agent);
  const locks = `${complete ? "" : "at least "}${counts.keysHeld} held`;
  const orMore = (kind: "messages" | "dead"): string =>
    atLeast?.includes(kind) ? "at least " : "";
  const counted = [`${ready} ready`, `${inFlight} taken`, `${delayed} delayed`];
  const tasks = counted.map((text) => orMore("messages") + text).join(", ");
  return [
    `You are ${quoted(owner)}, in the namespace ${lockd.namespace} of ${quoted(seen.store)}.`,
    `You hold ${holdings.heldText()}.`,
    `Locks: ${locks}${counts.keysHeld > shownLocksMax ? "; not all are listed" : ""}.`,
    ...[...awaited, ...others].slice(0, shownLocksMax).map(keyText),
    `Tasks: ${paused ? "paused; " : ""}${tasks}, ${orMore("dead")}${dead} failed for good.`,
    ...seen.trouble.map(({ part, code }) => `The ${part} could not be read: ${code}.`),
    quotingNote,
  ].join("\n");
}

function keyText(status: Partial<NonNullable<Overview["awaited"]>[number]>): string {
  const { key, owner, acquiredAtUnix: since, waiters, waiting = [] } = status;
  const holder = since ? `held by ${short(owner)} since ${timeText(since)}` : "free";
  const queue = [`${waiters} waiting`, ...waiting.slice(0, 2).map((one) => short(one.owner))];
  return `- ${short(key)}: ${holder}${waiters ? `; ${queue.join(", ")}` : ""}`;
}
