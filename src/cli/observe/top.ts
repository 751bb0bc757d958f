/** `lockd top`: an overview as a plain table, drawn in place on a terminal. */
import { LockdError } from "../../api/errors.ts";
import { islandsSummary } from "../../api/island-health.ts";
import { printJson } from "../../api/json-text.ts";
import type { Overview, OverviewLease } from "../../api/observation.ts";
import { writeMembers } from "../../api/operations/fields.ts";
import { observationCalls } from "../../api/operations/observation.ts";
import { cellWidth, cut, sized } from "../output/cells.ts";
import { jsonText, note, writeOut } from "../output/output.ts";
import { plainText, spanText } from "../output/plain-text.ts";
import { pauseOrAbort } from "../pause.ts";
import { isRefusal } from "../queue/reconnect.ts";

/** Frames overwrite each other and erase the remainder; clearing the screen first would flicker. */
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

const jsonOf = (overview: Overview) => writeMembers(observationCalls.overview.answer, overview);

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
        else await writeOut(`${asJson ? printJson(jsonOf(overview)) : overviewText(overview)}\n`);
      } catch (error) {
        if (signal.aborted) break;
        if (!begun || !(error instanceof LockdError) || isRefusal(error)) throw error;
        note(`cannot refresh: ${error.message}`);
      }
      if (!(await pauseOrAbort(refreshMs, signal))) break;
    }
  } finally {
    screen?.close();
  }
  throw signal.reason;
}

/** Draws the latest table in place, and redraws it after a resize or SIGCONT. */
class TableScreen {
  #shown: Overview | undefined;

  constructor() {
    process.stdout.on("resize", this.#draw);
    process.on("SIGCONT", this.#draw);
  }

  async show(overview: Overview): Promise<void> {
    this.#shown = overview;
    await this.#draw();
  }

  close(): void {
    process.stdout.off("resize", this.#draw);
    process.off("SIGCONT", this.#draw);
  }

  readonly #draw = async (): Promise<void> => {
    const { columns, rows } = process.stdout;
    if (this.#shown === undefined) return;
    await writeOut(tableFrame(overviewText(this.#shown, columns || 80), rows || 24));
  };
}

/** Fits the text to a window of `rows`, leaving the last row for the cursor. */
export function tableFrame(text: string, rows: number): string {
  const lines = text.trimEnd().split("\n");
  const room = Math.max(1, rows - 1);
  const hidden = lines.length - room;
  const shown = hidden > 0 ? lines.slice(0, room - 1) : lines;
  if (hidden > 0) shown.push(`... ${hidden + 1} more lines in a taller window`);
  return `${home}${wrapOff}${shown.join(clearLine)}${clearLine}${clearBelow}${wrapOn}`;
}

interface Column<Row> {
  readonly title: string;
  readonly right?: true;
  readonly cell: (row: Row) => string;
  /** Longer cells are shortened in the middle. */
  readonly widthMax: number;
}

const leaseColumns: readonly Column<OverviewLease>[] = [
  { title: "KEY", widthMax: 44, cell: ({ namespace, key }) => `${namespace}/${key}` },
  { title: "OWNER", widthMax: 28, cell: ({ owner }) => owner },
  { title: "TOKEN", right: true, widthMax: 12, cell: ({ fencingToken }) => String(fencingToken) },
  { title: "LEFT", right: true, widthMax: 8, cell: ({ remainingMs }) => spanText(remainingMs) },
  { title: "WAIT", right: true, widthMax: 6, cell: ({ waiters }) => String(waiters ?? "?") },
  { title: "VER", right: true, widthMax: 9, cell: ({ version }) => String(version) },
  { title: "", widthMax: 6, cell: ({ staged }) => (staged ? "staged" : "") },
];

const queueColumns: readonly Column<Overview["queues"][number]>[] = [
  { title: "QUEUE", widthMax: 44, cell: ({ namespace, queue }) => `${namespace}/${queue}` },
  { title: "READY", right: true, widthMax: 9, cell: ({ ready }) => String(ready) },
  { title: "DELAYED", right: true, widthMax: 9, cell: ({ delayed }) => String(delayed) },
  { title: "IN FLIGHT", right: true, widthMax: 9, cell: ({ inFlight }) => String(inFlight) },
  { title: "DEAD", right: true, widthMax: 9, cell: ({ dead }) => String(dead) },
  {
    title: "OLDEST",
    right: true,
    widthMax: 9,
    cell: ({ oldestAgeSeconds: age }) => (age === undefined ? "-" : spanText(age * 1000)),
  },
];

const txnColumns: readonly Column<Overview["transactions"][number]>[] = [
  { title: "TRANSACTION", widthMax: 20, cell: ({ txnId }) => txnId },
  { title: "STATE", widthMax: 9, cell: ({ state }) => state },
  {
    title: "APPLIED",
    right: true,
    widthMax: 9,
    cell: ({ participants }) =>
      `${participants.filter(({ applied }) => applied).length}/${participants.length}`,
  },
  { title: "", widthMax: 9, cell: ({ inDoubt }) => (inDoubt ? "IN DOUBT" : "") },
];

/** Lines are at most `width` columns; long keys and owners are shortened. */
export function overviewText(overview: Overview, width = Number.POSITIVE_INFINITY): string {
  const { leases, queues, transactions, counts, trouble } = overview;
  const parts = [headline(overview), countLine(overview), ...islandLine(overview), ""];
  for (const { part, code, detail } of trouble)
    parts.push(plainText(`! ${part}: ${code}: ${detail}`));
  parts.push(...(leases.length === 0 ? ["no key is held"] : table(leaseColumns, leases, width)));
  const unseen = counts.keysMatching - leases.length;
  if (overview.cursor !== undefined) parts.push(`... and ${unseen} more`);
  if (queues.length > 0) parts.push("", ...table(queueColumns, queues, width));
  if (transactions.length > 0) parts.push("", ...table(txnColumns, transactions, width));
  return `${parts.map((line) => cutTo(line, width)).join("\n")}\n`;
}

function headline({ version, mode, store, uptimeMs, draining }: Overview): string {
  const program = version === undefined ? "lockd" : `lockd ${version}`;
  const state = draining ? "DRAINING" : mode === "inline" ? "inline" : `up ${spanText(uptimeMs)}`;
  return `${program}  ${store}  ${state}`;
}

function countLine({ counts, complete }: Overview): string {
  const { keysHeld, staged, waiters } = counts;
  const held = `${keysHeld} held${complete ? "" : " at least"}`;
  const waiting = waiters === undefined ? "waiting known to a server only" : `${waiters} waiting`;
  return `${held}, ${staged} staged, ${waiting}`;
}

function islandLine({ islands }: Overview): readonly string[] {
  return islands === undefined ? [] : [plainText(islandsSummary(islands))];
}

const gap = "  ";

/** Keys and owners are still recognizable at this width. */
const textWidthMin = 12;

function table<Row>(columns: readonly Column<Row>[], rows: readonly Row[], room: number): string[] {
  const texts = [
    columns.map(({ title }) => title),
    ...rows.map((row) => columns.map(({ cell }) => plainText(cell(row)))),
  ];
  const widths = columns.map(({ widthMax }, at) =>
    Math.min(widthMax, Math.max(...texts.map((row) => cellWidth(row[at] ?? "")))),
  );
  let over = widths.reduce((sum, width) => sum + width + gap.length, -gap.length) - room;
  // Shrink only text columns, from the right: a truncated number would mislead.
  for (let at = columns.length - 1; at >= 0; at -= 1) {
    const spare = columns[at]?.right === true ? 0 : (widths[at] ?? 0) - textWidthMin;
    const given = Math.max(0, Math.min(over, spare));
    widths[at] = (widths[at] ?? 0) - given;
    over -= given;
  }
  return texts.map((row) =>
    row
      .map((text, at) => {
        const align = columns[at]?.right === true ? "right" : "left";
        return sized(cutTo(text, widths[at] ?? 0), widths[at] ?? 0, { align });
      })
      .join(gap)
      .trimEnd(),
  );
}

/** Cuts the middle, as names differ most at their ends; `~` displays on every terminal. */
function cutTo(text: string, width: number): string {
  return cellWidth(text) <= width ? text : cut(text, width, "middle").replace("…", "~");
}
