/** The layout of every table: of commands, of `lockd top` and of the dashboard. */

/** Between two columns. */
export const gap = "  ";

/** A column with nothing set is as wide as its longest text. */
export interface ColumnShape {
  /** The width that the column starts with, whatever its texts are. */
  readonly width?: number;
  /** In a table that is too wide, the column shrinks down to this. */
  readonly widthMin?: number;
  readonly widthMax?: number;
  /** Its share of the room that is left over. */
  readonly grow?: number;
  /** If shrinking is not enough, these columns are dropped, the highest number first. */
  readonly spare?: number;
  readonly align?: "right";
}

export interface Layout<Column> {
  /** The column's title and cells, as they would be at that width. */
  readonly textsOf: (column: Column, width: number) => readonly string[];
  /** The width that the table may take; by default any. */
  readonly room?: number;
  /** By default the length of the string. */
  readonly widthOf?: (text: string) => number;
  /** Shortens a text that is wider than its column; by default it sticks out. */
  readonly cut?: (text: string, width: number, column: Column) => string;
}

export interface PlacedColumn<Column> {
  readonly column: Column;
  readonly width: number;
  /** The text, cut and padded to the column's width. */
  readonly fitted: (text: string) => string;
}

interface Sized<Column> {
  readonly column: Column;
  width: number;
}

/** The columns that are shown, each with its width. */
export function layOut<Column extends ColumnShape>(
  columns: readonly Column[],
  layout: Layout<Column>,
): readonly PlacedColumn<Column>[] {
  const { textsOf, room = Infinity, widthOf = (text: string) => text.length, cut } = layout;
  const neededBy = ({ column, width }: Sized<Column>): number =>
    textsOf(column, width).reduce((most, text) => Math.max(most, widthOf(text)), 0);
  const sized = columns.map((column) => {
    const { width, widthMax = Infinity } = column;
    return { column, width: width ?? Math.min(widthMax, neededBy({ column, width: widthMax })) };
  });
  let over = sized.reduce((sum, { width }) => sum + width + gap.length, -gap.length) - room;
  for (const one of sized.toReversed()) {
    const given = Math.max(0, Math.min(over, one.width - (one.column.widthMin ?? Infinity)));
    one.width -= given;
    over -= given;
  }
  const spare = Math.max(0, ...columns.map((column) => column.spare ?? 0));
  if (over > 0 && spare > 0) {
    const kept = columns.filter((column) => column.spare !== spare);
    return layOut(kept, layout);
  }
  if (room !== Infinity) grow(sized, -over);
  redistribute(sized, neededBy);
  return sized.map(({ column, width }) => {
    const fitted = (whole: string): string => {
      const text = cut?.(whole, width, column) ?? whole;
      const space = " ".repeat(Math.max(0, width - widthOf(text)));
      return column.align === "right" ? space + text : text + space;
    };
    return { column, width, fitted };
  });
}

/** Divides the free room among the growing columns, by their shares. */
function grow(sized: readonly Sized<ColumnShape>[], room: number): void {
  const roomIn = ({ column, width }: Sized<ColumnShape>) => (column.widthMax ?? Infinity) - width;
  let growing = sized.filter(({ column }) => column.grow);
  for (let free = room; free > 0 && growing.length > 0;) {
    const weight = growing.reduce((sum, { column }) => sum + (column.grow ?? 0), 0);
    const before = free;
    for (const one of growing) {
      const wanted = Math.ceil((before * (one.column.grow ?? 0)) / weight);
      const more = Math.max(0, Math.min(roomIn(one), wanted, free));
      one.width += more;
      free -= more;
    }
    growing = growing.filter((one) => roomIn(one) > 0);
  }
}

/** Moves unused room to the growing columns that lack some, from left to right. */
function redistribute<One extends Sized<ColumnShape>>(
  sized: readonly One[],
  neededBy: (one: One) => number,
): void {
  const lacks = sized.map((one) =>
    one.column.grow === undefined ? 0 : Math.max(0, neededBy(one) - one.width),
  );
  const lacking = lacks.reduce((sum, one) => sum + one, 0);
  let freed = 0;
  for (const one of sized) {
    if (freed === lacking) break;
    const unused = Math.max(0, Math.min(lacking - freed, one.width - neededBy(one)));
    one.width -= unused;
    freed += unused;
  }
  for (const [at, one] of sized.entries()) {
    const more = Math.min(freed, lacks[at] ?? 0);
    one.width += more;
    freed -= more;
  }
}
