/** Loads the detail view of a key, a queue or a transaction. */
import { shortHash } from "../../api/island-health.ts";
import { printJson } from "../../api/json-text.ts";
import type { BodyOut, Lockd } from "../../api/lockd.ts";
import type { DeadLetter } from "../../api/queues.ts";
import { prettyJson } from "../../cli/output/output.ts";
import { isoTime } from "../../cli/output/plain-text.ts";
import type { Detail, Subject } from "./dashboard-source.ts";

/** Bytes of a state that are shown; nobody scrolls further. */
const stateBytesMax = 256 * 1024;

/** Limits states that consist of very many small values. */
const stateLinesMax = 20_000;

const deadLettersMax = 50;

export function detailOf(lockd: Lockd, subject: Subject, signal: AbortSignal): Promise<Detail> {
  switch (subject.kind) {
    case "key":
      return keyDetail(lockd, subject, signal);
    case "queue":
      return queueDetail(lockd, subject, signal);
    case "transaction":
      return transactionDetail(lockd, subject, signal);
  }
}

type SubjectOf<Kind extends Subject["kind"]> = Subject & { readonly kind: Kind };

async function keyDetail(
  lockd: Lockd,
  { namespace, key }: SubjectOf<"key">,
  signal: AbortSignal,
): Promise<Detail> {
  const address = namespace === "" ? { key } : { namespace, key };
  const status = await lockd.status(address, { signal });
  const state = await lockd.get({ ...address, public: true }, { signal });
  const facts: (readonly [string, string])[] = [
    ["held by", status.held ? (status.owner ?? "somebody") : "nobody"],
    ["token", status.fencingToken === 0 ? "none yet" : String(status.fencingToken)],
  ];
  if (status.held) {
    facts.push(["lease", status.leaseId ?? "-"]);
    facts.push(["transaction", status.txnId ?? "-"]);
    const doubt = status.inDoubt === true ? "; held while its transaction is in doubt" : "";
    facts.push(["expires", `${timeText(status.expiresAtUnix)}${doubt}`]);
  }
  facts.push(["waiting", status.waiters === undefined ? "not known" : String(status.waiters)]);
  facts.push(["changed", timeText(status.updatedAtUnix)]);
  facts.push(["version", `${state.version}${status.staged ? ", more is staged" : ""}`]);
  const beginning = await beginningOf(state.body);
  if (!state.exists) return { facts, heading: "no committed state", lines: [] };
  const isCut = beginning.length > stateBytesMax;
  const text = beginning.subarray(0, stateBytesMax).toString();
  const size = `${state.size} bytes${isCut ? `, the first ${stateBytesMax}` : ""}`;
  // Truncated JSON cannot be pretty-printed, so it is shown raw.
  const lines = (isCut ? text : prettyJson(text).trimEnd()).split("\n");
  return { facts, heading: `committed state, ${size}`, lines: lines.slice(0, stateLinesMax) };
}

function timeText(unixSeconds: number | undefined): string {
  return unixSeconds === undefined || unixSeconds === 0 ? "-" : isoTime(unixSeconds);
}

/** Reads a little past `stateBytesMax`, to detect truncation; the rest is never read. */
async function beginningOf(body: BodyOut): Promise<Buffer> {
  if (body instanceof Uint8Array) return Buffer.from(body);
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > stateBytesMax) break;
  }
  await body.close();
  return Buffer.concat(chunks);
}

async function queueDetail(
  { queues }: Lockd,
  { namespace, queue }: SubjectOf<"queue">,
  signal: AbortSignal,
): Promise<Detail> {
  const address = { namespace, queue };
  const stats = await queues.stats(address, { signal });
  const request = { ...address, limit: deadLettersMax };
  const { letters, damaged, cursor } = await queues.deadLetters(request, { signal });
  const count = letters.length + damaged.length;
  const more = cursor === undefined ? "" : `, the oldest ${count}`;
  return {
    facts: [
      ["consumers", `${stats.totalConsumers}, ${stats.waitingConsumers} of them waiting`],
      ["candidates", String(stats.pendingCandidates)],
      ["head", stats.headMessageId ?? "none"],
      ["head's age", stats.headAgeSeconds === undefined ? "-" : `${stats.headAgeSeconds}s`],
    ],
    heading: count === 0 ? "no dead letters" : `dead letters${more}`,
    lines: [...damaged.map(({ detail }) => `damaged: ${detail}`), ...letters.flatMap(letterLines)],
  };
}

function letterLines(letter: DeadLetter): readonly string[] {
  const { messageId, attempts, failureAttempts, maxAttempts, payloadBytes } = letter;
  const tries = `${attempts} deliveries, ${failureAttempts} of ${maxAttempts} failures`;
  return [
    `${messageId}  died ${isoTime(letter.diedAtUnix)}  ${tries}  ${payloadBytes} bytes`,
    ...causeLines(letter.lastError).map((text) => `  ${text}`),
  ];
}

/** One line per member, so that the one with the reason is not buried among the others. */
function causeLines(cause: unknown): readonly string[] {
  if (cause === undefined) return [];
  if (typeof cause === "string") return [cause];
  if (typeof cause !== "object" || cause === null) return [printJson(cause)];
  return Object.entries(cause).flatMap(([name, value]) => {
    const [first = "", ...others] = causeLines(value);
    if (others.length === 0) return [`${name}: ${first}`];
    return [`${name}:`, ...[first, ...others].map((text) => `  ${text}`)];
  });
}

async function transactionDetail(
  { transactions }: Lockd,
  { txnId }: SubjectOf<"transaction">,
  signal: AbortSignal,
): Promise<Detail> {
  const txn = await transactions.explain({ txnId }, { signal });
  return {
    facts: [
      ["state", `${txn.state}, ${txn.record}`],
      ["created", timeText(txn.createdAtUnix)],
      ["decided", timeText(txn.decidedAtUnix)],
      [txn.state === "pending" ? "deadline" : "remembered", timeText(txn.expiresAtUnix)],
      ["term", String(txn.tcTerm)],
      ...(txn.waitsFor === undefined ? [] : [["waits for", txn.waitsFor] as const]),
    ],
    heading: "story",
    lines: [
      ...txn.story,
      "",
      ...txn.participants.map(({ namespace, key, applied, now, owner, backendHash }) => {
        const at = txn.islands === undefined ? "" : `@${shortHash(backendHash)}`;
        const by = owner === undefined ? "" : `, held by ${owner}`;
        return `${namespace}/${key}${at}  ${applied ? "applied" : "not applied"}  ${now}${by}`;
      }),
    ],
  };
}
