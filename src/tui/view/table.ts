/** Tables whose columns share the window's width; narrow windows drop the least important ones. */
import { cellWidth, clean, fitText } from "../../cli/output/cells.ts";
import { type Line, line, type Span, span, type Tone } from "./line.ts";
import { compact } from "./numbers.ts";

export interface Column<Row> {
  readonly title: string;
  /** In cells; the minimum width if `grow` is set. */
  readonly width: number;
  /** Share of the cells that are left over. */
  readonly grow?: number;
  /** A growing column does not get wider than this. */
  readonly widthMax?: number;
  readonly align?: "right";
  /** Where overlong text is truncated; by default at the end. */
  readonly cut?: "middle";
  /** The column is hidden in windows narrower than this. */
  readonly minWindowWidth?: number;
  readonly cell: (row: Row, width: number) => Span | string | readonly Span[];
}

export interface Table<Row> {
  readonly head: Line;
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

/** A count, in `tone` unless it is zero or unknown. */
export function countCell(value: number | undefined, tone: Tone): Span {
  return span(value === undefined ? "-" : compact(value), value ? tone : "faint");
}

const gap = "  ";

/**
 * Lays out a table. Given its `rows`, it truncates no cell while another column has room to spare.
 */
export function table<Row>(
  columns: readonly Column<Row>[],
  width: number,
  rows: readonly Row[] = [],
): Table<Row> {
  const shown = columns.filter(({ minWindowWidth = 0 }) => width >= minWindowWidth);
  const widths = redistribute(shown, initialWidths(shown, width), rows);
  const lay = (cells: readonly (readonly Span[])[]): Line =>
    line(" ", ...cells.flatMap((cell, at) => (at === 0 ? cell : [span(gap), ...cell])));
  return {
    head: lay(
      shown.map((column, at) => [span(fitText(column.title, widths[at] ?? 0, column), "faint")]),
    ),
    row: (row) =>
      lay(
        shown.map((column, at) => {
          const room = widths[at] ?? 0;
          const cell = column.cell(row, room);
          if (Array.isArray(cell)) return cell as readonly Span[];
          const one = typeof cell === "string" ? span(cell) : (cell as Span);
          return [span(fitText(one.text, room, column), one.tone)];
        }),
      ),
  };
}

/** Moves unused cells to the growing columns that lack some, from left to right. */
function redistribute<Row>(
  columns: readonly Column<Row>[],
  widths: number[],
  rows: readonly Row[],
) {
  const spareOf = ({ title, cell }: Column<Row>, width: number): number => {
    const used = rows.map((row) => {
      const drawn = cell(row, width);
      if (Array.isArray(drawn)) return width;
      return cellWidth(clean(typeof drawn === "string" ? drawn : (drawn as Span).text));
    });
    return width - Math.max(title.length, ...used);
  };
  const lacks = columns.map((column, at) =>
    column.grow === undefined ? 0 : Math.max(0, -spareOf(column, widths[at] ?? 0)),
  );
  const lacking = lacks.reduce((sum, one) => sum + one, 0);
  let freed = 0;
  const narrowed = columns.map((column, at) => {
    const width = widths[at] ?? 0;
    const spare = freed < lacking ? Math.min(lacking - freed, spareOf(column, width)) : 0;
    freed += Math.max(0, spare);
    return width - Math.max(0, spare);
  });
  return narrowed.map((width, at) => {
    const more = Math.min(freed, lacks[at] ?? 0);
    freed -= more;
    return width + more;
  });
}

function initialWidths<Row>(columns: readonly Column<Row>[], width: number): number[] {
  const widths = columns.map((column) => column.width);
  const taken = widths.reduce((sum, one) => sum + one, 0);
  // One cell of margin on each side.
  let free = width - 2 - taken - gap.length * Math.max(0, columns.length - 1);
  let growing = columns.map((_, at) => at).filter((at) => (columns[at]?.grow ?? 0) > 0);
  while (free > 0 && growing.length > 0) {
    const weight = growing.reduce((sum, at) => sum + (columns[at]?.grow ?? 0), 0);
    const before = free;
    for (const at of growing) {
      const column = columns[at];
      if (column === undefined) continue;
      const room = Math.max(0, (column.widthMax ?? Infinity) - (widths[at] ?? 0));
      const wanted = Math.ceil((before * (column.grow ?? 0)) / weight);
      const more = Math.min(room, wanted, free);
      widths[at] = (widths[at] ?? 0) + more;
      free -= more;
    }
    growing = growing.filter((at) => (widths[at] ?? 0) < (columns[at]?.widthMax ?? width));
    if (free === before) break;
  }
  return widths;
}
