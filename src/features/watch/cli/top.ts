/** `lockd top`: an overview as a plain table, drawn in place on a terminal. */

import { setTimeout as sleep } from "node:timers/promises";
import { LockdError } from "../../../api/errors.ts";
import { printJson } from "../../../api/json-text.ts";
import type { StatusResult } from "../../../api/keys.ts";
import type { Overview, OverviewLease } from "../../../api/observation.ts";
import { writeFields } from "../../../api/operations/fields.ts";
import { observationCalls } from "../../../api/operations/observation.ts";
import { healthOf } from "../../../api/server-health.ts";
import { appliedText } from "../../../api/transactions.ts";
import { cellWidth, clean, cut, wrapText } from "../../../cli/output/cells.ts";
import { jsonText, note, rereadWindowSize, writeOut } from "../../../cli/output/output.ts";
import { asLines } from "../../../cli/output/plain-text.ts";
import { type ColumnShape, gap, layOut } from "../../../cli/output/table.ts";
import { countText } from "../../../cli/queue/queue-output.ts";
import { isRefusal } from "../../../client/queue/reconnect.ts";
import { plainText, spanText } from "../../../platform/text.ts";
import { islandsSummary } from "../../islands/entry.ts";

/** Each screen overwrites the last and erases the remainder; clearing first would flicker. */
const home = "\u001b[H";
const clearBelow = "\u001b[J";
const clearLine = "\u001b[K\n";

/** Line wrapping is off while drawing: a wrapped line would scroll the first one out of view. */
const wrapOff = "\u001b[?7l";
const wrapOn = "\u001b[?7h";

export interface TopOptions {
  readonly poll: () => Promise<Overview>;
  /** Undefined: print once. */
  readonly refreshMs: number | undefined;
  readonly asJson: boolean;
  readonly signal: AbortSignal;
}

const jsonOf = (overview: Overview) => writeFields(observationCalls.overview.response, overview);

/** Prints later errors and keeps polling. @throws the first poll's error, refusals, Interrupted */
export async function topLoop(options: TopOptions): Promise<void> {
  const { poll, refreshMs, asJson, signal } = options;
  if (refreshMs === undefined) {
    const overview = await poll();
    const { columns } = process.stdout;
    await writeOut(asJson ? jsonText(jsonOf(overview)) : overviewText(overview, columns));
    return;
  }
  const screen = process.stdout.isTTY === true && !asJson ? new TableScreen() : undefined;
  let begun = false;
  try {
    while (!signal.aborted) {
      try {
        const overview = await poll();
        begun = true;
        if (screen !== undefined) await screen.show(overview);
        else if (asJson) await writeOut(asLines(printJson(jsonOf(overview))));
        else await writeOut(overviewText(overview) + asLines(""));
      } catch (error) {
        if (signal.aborted) break;
        if (!begun || !(error instanceof LockdError) || isRefusal(error)) throw error;
        const text = `cannot refresh: ${error.message}`;
        if (screen === undefined) note(text);
        else await screen.fail(text);
      }
      await sleep(refreshMs, undefined, { signal }).catch(() => {});
    }
  } finally {
    screen?.close();
  }
  throw signal.reason;
}

/** Draws the latest table in place, and redraws it after a resize or SIGCONT. */
class TableScreen {
  #shown: Overview | undefined;
  #failure: string | undefined;

  constructor() {
    process.stdout.on("resize", this.#draw);
    process.on("SIGCONT", this.#resume);
  }

  async show(overview: Overview): Promise<void> {
    this.#shown = overview;
    this.#failure = undefined;
    await this.#draw();
  }

  /** Shows an error above the last table. Below it, each error would scroll the window. */
  async fail(text: string): Promise<void> {
    this.#failure = text;
    await this.#draw();
  }

  close(): void {
    process.stdout.off("resize", this.#draw);
    process.off("SIGCONT", this.#resume);
  }

  readonly #resume = async (): Promise<void> => {
    rereadWindowSize();
    await this.#draw();
  };

  readonly #draw = async (): Promise<void> => {
    // The last column stays empty: clearing the rest of a full line erases its last character.
    const columns = (process.stdout.columns || 80) - 1;
    const rows = process.stdout.rows || 24;
    if (this.#shown === undefined) return;
    const failure =
      this.#failure === undefined ? [] : wrapText(`! ${this.#failure}`, Math.max(1, columns));
    const text = overviewText(this.#shown, columns, rows - 1 - failure.length);
    // Written as bytes, so that the escape sequences are not escaped.
    await writeOut(Buffer.from(tableScreen(asLines(failure) + text, rows)));
  };
}

/** Fits the text to a window of `rows`, leaving the last row for the cursor. */
export function tableScreen(text: string, rows: number): string {
  const lines = text.trimEnd().split("\n");
  const room = Math.max(1, rows - 1);
  const hidden = lines.length - room;
  const shown = hidden > 0 ? lines.slice(0, room - 1) : lines;
  if (hidden > 0) shown.push(`... ${hidden + 1} more lines in a taller window`);
  return `${home}${wrapOff}${shown.join(clearLine)}${clearLine}${clearBelow}${wrapOn}`;
}

interface Column<Row> extends ColumnShape {
  readonly title: string;
  readonly cell: (row: Row) => string | number;
}

function awaitedColumns(nowMs: number): readonly Column<StatusResult>[] {
  const longest = ({ waiting: [first] = [] }: StatusResult): string =>
    first === undefined ? "-" : spanText(nowMs - first.sinceUnixMs);
  const who = ({ waiters = 0, waiting: [first] = [] }: StatusResult): string =>
    `${first?.owner ?? "-"}${waiters > 1 ? ` and ${waiters - 1} more` : ""}`;
  return [
    { title: "WAITED FOR", widthMax: 44, cell: ({ namespace, key }) => `${namespace}/${key}` },
    { title: "OWNER", widthMax: 28, cell: ({ held, owner = "" }) => (held ? owner : "-") },
    { title: "SINCE", align: "right", widthMax: 8, cell: longest },
    { title: "WAITERS", widthMax: 44, widthMin: 24, cell: who, spare: 1 },
  ];
}

const leaseColumns: readonly Column<OverviewLease>[] = [
  { title: "KEY", widthMax: 44, cell: ({ namespace, key }) => `${namespace}/${key}` },
  { title: "OWNER", widthMax: 28, cell: ({ owner }) => owner },
  { title: "TOKEN", align: "right", widthMax: 12, cell: (lease) => lease.fencingToken, spare: 2 },
  { title: "LEFT", align: "right", widthMax: 8, cell: ({ remainingMs }) => spanText(remainingMs) },
  { title: "WAIT", align: "right", widthMax: 6, cell: ({ waiters }) => waiters ?? "?", spare: 1 },
  { title: "VER", align: "right", widthMax: 12, cell: ({ version }) => version, spare: 3 },
  { title: "", widthMax: 6, cell: ({ staged }) => (staged ? "staged" : ""), spare: 4 },
];

const queueColumns: readonly Column<Overview["queues"][number]>[] = [
  { title: "QUEUE", widthMax: 44, cell: ({ namespace, queue }) => `${namespace}/${queue}` },
  { title: "READY", align: "right", widthMax: 9, cell: (one) => countText(one, "ready") },
  {
    title: "DELAYED",
    align: "right",
    widthMax: 9,
    cell: (one) => countText(one, "delayed"),
    spare: 3,
  },
  {
    title: "IN FLIGHT",
    align: "right",
    widthMax: 9,
    cell: (one) => countText(one, "inFlight"),
    spare: 2,
  },
  { title: "DEAD", align: "right", widthMax: 9, cell: (one) => countText(one, "dead") },
  {
    title: "OLDEST",
    align: "right",
    widthMax: 9,
    cell: ({ oldestAgeSeconds: age }) => (age === undefined ? "-" : spanText(age * 1000)),
  },
  {
    title: "RETRYING",
    align: "right",
    widthMax: 9,
    cell: (one) => countText(one, "retrying"),
    spare: 1,
  },
];

const txnColumns: readonly Column<Overview["transactions"][number]>[] = [
  { title: "TRANSACTION", widthMax: 20, widthMin: 20, cell: ({ txnId }) => txnId },
  { title: "STATE", widthMax: 9, cell: ({ state }) => state, spare: 1 },
  { title: "APPLIED", align: "right", widthMax: 9, cell: appliedText, spare: 2 },
  { title: "", widthMax: 9, cell: ({ inDoubt }) => (inDoubt ? "IN DOUBT" : "") },
];

/** At most `width` columns, and `height` lines if the headings allow; the tables share them. */
export function overviewText(overview: Overview, width = Infinity, height = Infinity): string {
  const { leases, queues, transactions, counts, trouble, awaited = [] } = overview;
  const wrap = (text: string) => (width === Infinity ? [text] : wrapText(text, width));
  const head = [
    cutTo(plainText(headline(overview)), width),
    ...[countLine(overview), ...islandLine(overview)].flatMap(wrap),
  ];
  const notes = [
    ...healthOf({ ...overview, draining: false }).problems.map(
      ({ text, fix }) => `the server ${text}; ${fix}`,
    ),
    ...trouble.map(({ part, code, detail }) => `${part}: ${code}: ${detail}`),
    ...(overview.moreQueues ? ["not every queue is shown; see lockd queue ls"] : []),
    ...(overview.moreTransactions ? ["not every transaction is shown; see lockd txn list"] : []),
  ].flatMap((text) => wrap(plainText(`! ${text}`)));
  const unseen = overview.cursor === undefined ? 0 : counts.keysMatching - leases.length;
  const doubtFirst = transactions.toSorted((a, b) => Number(b.inDoubt) - Number(a.inDoubt));
  const tables = [
    { lines: table(awaitedColumns(overview.nowUnixMs), awaited, width), unseen: 0 },
    {
      lines:
        leases.length === 0 && unseen === 0
          ? [overview.complete ? "no key is held" : "not every held key is known here"]
          : table(leaseColumns, leases, width),
      unseen,
    },
    { lines: table(queueColumns, queues, width), unseen: 0 },
    { lines: table(txnColumns, doubtFirst, width), unseen: 0 },
  ].filter((one) => one.lines.length + one.unseen > 0);
  // A short window has no room for empty lines.
  const space = height < 16 ? [] : [""];
  const room = height - head.length - notes.length - tables.length * space.length;
  const shares = fairShares(
    tables.map((one) => one.lines.length + Math.sign(one.unseen)),
    room,
  );
  const parts = tables.flatMap(({ lines, unseen }, at) => {
    const share = shares[at] ?? 0;
    const shown =
      lines.length + Math.sign(unseen) <= share ? lines : lines.slice(0, Math.max(2, share - 1));
    const more = unseen + lines.length - shown.length;
    return [
      ...space,
      ...(at === 0 ? notes : []),
      ...shown,
      ...(more > 0 && share > shown.length ? [`... and ${more} more`] : []),
    ];
  });
  return asLines([...head, ...parts]);
}

/** Equal shares of `room`; what one does not need goes to the others. */
function fairShares(wanted: readonly number[], room: number): readonly number[] {
  const shares = [...wanted];
  for (let over = wanted.reduce((sum, one) => sum + one, -room); over > 0; over -= 1) {
    const largest = shares.lastIndexOf(Math.max(...shares));
    shares[largest] = (shares[largest] ?? 0) - 1;
  }
  return shares;
}

function headline({ version, mode, store, uptimeMs, draining }: Overview): string {
  const program = version === undefined ? "lockd" : `lockd ${version}`;
  const state = draining ? "DRAINING" : mode === "inline" ? "inline" : `up ${spanText(uptimeMs)}`;
  return `${program}  ${store}  ${state}`;
}

function countLine({ counts, complete }: Overview): string {
  const { keysHeld, staged, waiters } = counts;
  const orMore = complete ? "" : " at least";
  const waiting = waiters === undefined ? "waiting known to a server only" : `${waiters} waiting`;
  return `${keysHeld} held${orMore}, ${staged} staged${orMore}, ${waiting}`;
}

function islandLine({ islands }: Overview): readonly string[] {
  return islands === undefined ? [] : [plainText(islandsSummary(islands))];
}

/** Keys and owners are still recognizable at this width. */
const textWidthMin = 12;

function table<Row>(columns: readonly Column<Row>[], rows: readonly Row[], room: number): string[] {
  if (rows.length === 0) return [];
  const filled = columns.map((column) => ({
    // Only text columns shrink: a truncated number would mislead.
    ...(column.align !== "right" && { widthMin: textWidthMin }),
    ...column,
    texts: [column.title, ...rows.map((row) => clean(plainText(String(column.cell(row)))))],
  }));
  const placed = layOut(filled, {
    textsOf: ({ texts }) => texts,
    room,
    widthOf: cellWidth,
    cut: cutTo,
  });
  return Array.from({ length: 1 + rows.length }, (_, at) => {
    const cells = placed.map(({ column, fitted }) => fitted(column.texts[at] ?? ""));
    return cutTo(cells.join(gap).trimEnd(), room);
  });
}

/** Cuts the middle, as names differ most at their ends; `~` displays on every terminal. */
function cutTo(text: string, width: number): string {
  return cellWidth(text) <= width ? text : cut(text, width, "middle").replace("…", "~");
}
