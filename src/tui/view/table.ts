/** The dashboard's tables, in tones. Narrow windows drop the least important columns. */
import { cellWidth, clean, cut } from "../../cli/output/cells.ts";
import { type ColumnShape, gap, layOut } from "../../cli/output/table.ts";
import { type Line, line, type Span, span, type Tone } from "./line.ts";
import { compact } from "./numbers.ts";

export interface Column<Row> extends ColumnShape {
  readonly title: string;
  /** In cells; the minimum width if `grow` is set. */
  readonly width: number;
  /** Where overlong text is truncated; by default at the end. */
  readonly cut?: "middle";
  /** The column is hidden in windows narrower than this. */
  readonly minWindowWidth?: number;
  readonly cell: (row: Row, width: number) => Span | string | readonly Span[];
}

/** Its rows may take several lines. */
export interface Listing<Row> {
  readonly head: Line;
  readonly lines: (row: Row) => readonly Line[];
}

export interface Table<Row> extends Listing<Row> {
  readonly row: (row: Row) => Line;
}

export function column<Item>(
  title: string,
  width: number,
  cell: Column<Item>["cell"],
  more: Partial<Column<Item>> = {},
): Column<Item> {
  return { title, width, cell, ...more };
}

/** A column of numbers and times. */
export function right<Item>(
  title: string,
  width: number,
  cell: Column<Item>["cell"],
  more: Partial<Column<Item>> = {},
): Column<Item> {
  return column(title, width, cell, { align: "right", ...more });
}

/** An owner's name without the serial of its certificate, which is too wide for a table. */
export function ownerCell(owner: string): string {
  return owner.replace(/(CN=[^#]*)#[0-9a-f]+$/, "$1");
}

/** A count, in `tone` unless it is zero or unknown. */
export function countCell(value: number | undefined, tone: Tone): Span {
  return span(value === undefined ? "-" : compact(value), value ? tone : "faint");
}

/**
 * Lays out a table. Given its `rows`, it truncates no cell while another column has room to spare.
 */
export function table<Row>(
  columns: readonly Column<Row>[],
  width: number,
  rows: readonly Row[] = [],
): Table<Row> {
  const shown = columns.filter(({ minWindowWidth = 0 }) => width >= minWindowWidth);
  const placed = layOut(shown, {
    // One cell of margin on each side.
    room: width - 2,
    textsOf: ({ title, cell }, room) => [
      title,
      ...rows.map((row) => {
        const drawn = cell(row, room);
        return isSeveral(drawn) ? " ".repeat(room) : clean(spanOf(drawn).text);
      }),
    ],
    widthOf: cellWidth,
    cut: (text, room, column) => cut(text, room, column.cut),
  });
  const lay = (cells: readonly (readonly Span[])[]): Line =>
    line(" ", ...cells.flatMap((cell, at) => (at === 0 ? cell : [span(gap), ...cell])));
  const head = lay(placed.map(({ column, fitted }) => [span(fitted(column.title), "faint")]));
  const lineOf = (row: Row): Line =>
    lay(
      placed.map(({ column, width: room, fitted }) => {
        const drawn = column.cell(row, room);
        if (isSeveral(drawn)) return drawn;
        const { text, tone } = spanOf(drawn);
        return [span(fitted(text), tone)];
      }),
    );
  return { head, row: lineOf, lines: (row) => [lineOf(row)] };
}

/** A cell of several spans fills its column by itself. */
function isSeveral(drawn: Span | string | readonly Span[]): drawn is readonly Span[] {
  return Array.isArray(drawn);
}

function spanOf(drawn: Span | string): Span {
  return typeof drawn === "string" ? span(drawn) : drawn;
}

export const unknown = span("-", "faint");

/** Draws one of `paths`. A narrow window leaves the namespace out if all are in the default one. */
export function nameCell(windowWidth: number, paths: readonly string[]): (path: string) => Span {
  const prefix = "default/";
  const isBare = windowWidth < 60 && paths.every((path) => path === "" || path.startsWith(prefix));
  return (path) => span(isBare ? path.slice(prefix.length) : path, "strong");
}
