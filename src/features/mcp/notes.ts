/** The tools for notes. A note is the state of the key `notes/NAME`: an array of entries. */
import { isBusy, LockdError } from "../../index.ts";
import type { Agent } from "./agent.ts";
import { ownLock } from "./locks.ts";
import { quoted, quotedTextMax, quotingNote, Refusal, timeText } from "./results.ts";
import { allowedWaitMs, waitLimitText, waitMsMax } from "./time-limits.ts";

/** Each write stores the whole note again. */
const noteBytesMax = 1024 * 1024;

export async function writeNote(agent: Agent, { name, text }: { name: string; text: string }) {
  const { lockd, holdings, owner, signal } = agent;
  const own = await ownLock(agent, `notes/${name}`);
  if (own !== undefined) throw new Refusal(`A note needs no lock. Unlock ${own.label} first.`);
  const entry = { at: timeText(Date.now() / 1_000), by: owner, text };
  const append = (entries: unknown = []): unknown[] => {
    if (!Array.isArray(entries)) throw new Refusal(`${quoted(name)} is no note. Use another name.`);
    const longer = [...entries, entry];
    if (Buffer.byteLength(JSON.stringify(longer)) <= noteBytesMax) return longer;
    throw new Refusal(`The note ${quoted(name)} is full. Use another name.`);
  };
  const waitMs = allowedWaitMs(agent, waitMsMax);
  try {
    const { length } = await lockd.modify(`notes/${name}`, append, { waitMs, signal });
    return `Added entry ${length} to the note ${quoted(name)}.`;
  } catch (error) {
    if (!isBusy(error) || (error instanceof LockdError && error.outcomeUnknown)) throw error;
    throw new Refusal(`Refused: the note ${quoted(name)} is locked.${waitLimitText(waitMsMax)}`);
  } finally {
    await holdings.check({ signal });
  }
}

/** The latest entries that fit into a result, oldest first. */
export async function readNote({ lockd, signal }: Agent, { name }: { name: string }) {
  const entries = [await lockd.loadOr<unknown>(`notes/${name}`, [], { signal })].flat();
  if (entries.length === 0) return `The note ${quoted(name)} is empty.`;
  const lines: string[] = [];
  for (const entry of entries.toReversed()) {
    const line = entryText(entry);
    if (lines.length > 0 && [line, ...lines].join("\n").length > quotedTextMax) break;
    lines.unshift(line);
  }
  const older = entries.length - lines.length;
  const part = older > 0 ? `, without ${older} older of its entries (see lockd get)` : "";
  return [`The note ${quoted(name)}${part}:`, ...lines, quotingNote].join("\n");
}

/** A script may have stored any value. */
function entryText(entry: unknown): string {
  const { at, by, text } = Object(entry);
  const isOurs = [at, by, text].every((one) => typeof one === "string");
  return quoted(isOurs ? `${at} ${by}: ${text}` : JSON.stringify(entry), quotedTextMax);
}
