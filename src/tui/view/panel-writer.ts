/** Lays out the fields, headings, texts and links of a page in a given width. */
import { neverUnix } from "../../api/exact-seconds.ts";
import { cellWidth, wrapText } from "../../cli/output/cells.ts";
import type { Content, Subject } from "../source/dashboard-source.ts";
import { fitsText } from "../view-model/row.ts";
import { emptyLine, type Glyphs, type Line, line, span, type Tone, unicodeGlyphs } from "./line.ts";
import { ageText, counted, momentText } from "./numbers.ts";

/** Enter on a line with a `link` opens that page. */
export type PanelLine = Line & { readonly link?: Subject };

/** `false` stands for a field that does not apply. */
export type Field = readonly [label: string, value: string, tone?: Tone] | false;

/** With less room beside its label, a value goes below it. */
const valueWidthMin = 20;

export interface PanelOptions {
  readonly isScreenReader?: boolean;
  readonly glyphs?: Glyphs;
  /** Text after this many lines is not laid out. */
  readonly linesMax?: number;
}

export class PanelWriter {
  readonly lines: PanelLine[] = [];
  /** For screen readers: no wrapping, and nothing that changes every second. */
  readonly isScreenReader: boolean;
  /** Leaves out the fields, texts and links that do not contain this. */
  filter = "";
  readonly glyphs: Glyphs;
  readonly #linesMax: number;
  readonly #width: number;
  readonly #nowMs: number;

  constructor(width: number, nowMs: number, options: PanelOptions) {
    const { isScreenReader = false, glyphs = unicodeGlyphs, linesMax = Infinity } = options;
    this.glyphs = glyphs;
    this.#linesMax = linesMax;
    this.#width = isScreenReader ? Number.MAX_SAFE_INTEGER : width;
    this.#nowMs = nowMs;
    this.isScreenReader = isScreenReader;
  }

  /** `14:05:09`, after its date unless that is today's. */
  moment(unixMs: number): string {
    return momentText(unixMs, this.#nowMs);
  }

  /** `14:05:09 (3m 20s ago)`. */
  time(unix: number | undefined): string {
    if (!unix) return "-";
    const moment = this.moment(unix * 1000);
    if (this.isScreenReader || unix >= neverUnix) return moment;
    return `${moment} (${this.#fromNow(unix)})`;
  }

  /** An age, as wide as any other. */
  ago(unix: number): string {
    if (this.isScreenReader) return this.time(unix);
    return this.#fromNow(unix).padStart(11);
  }

  #fromNow(unix: number): string {
    const aheadMs = unix * 1000 - this.#nowMs;
    return aheadMs >= 1000 ? `in ${ageText(aheadMs)}` : `${ageText(-aheadMs)} ago`;
  }

  gap(): this {
    if (!this.isScreenReader && this.filter === "") this.lines.push(emptyLine);
    return this;
  }

  heading(text: string): this {
    return this.gap().text(text, "accent");
  }

  text(text: string, tone: Tone = "plain"): this {
    for (const one of text.split("\n")) this.#hanging("", one.replaceAll("\t", "  "), tone);
    return this;
  }

  content(name: string, { bytes, remark, lines }: Content): this {
    this.heading(`${name}, ${counted(bytes, "byte")}${remark && `, ${remark}`}`);
    for (const text of lines.slice(0, this.#linesMax)) this.text(text);
    return this;
  }

  fields(all: readonly Field[]): this {
    const fields = all.filter((fact) => fact !== false);
    const labelWidth = Math.max(0, ...fields.map(([label]) => label.length));
    for (const [label, value, tone = "plain"] of fields) {
      const lead = this.isScreenReader ? label && `${label}: ` : label.padEnd(labelWidth + 2);
      this.#hanging(lead, value, tone);
    }
    return this;
  }

  /** A row of short cells whose last cell may wrap. */
  entry(cells: readonly string[], tone: Tone = "plain"): this {
    this.#hanging([...cells.slice(0, -1), ""].join("  "), cells.at(-1) ?? "", tone);
    return this;
  }

  link(link: Subject, cells: readonly string[]): this {
    const from = this.lines.length;
    this.entry(cells);
    this.lines.push(...this.lines.splice(from).map((one) => ({ ...one, link })));
    return this;
  }

  #hanging(lead: string, text: string, tone: Tone): void {
    if (this.lines.length >= this.#linesMax || !fitsText(this.filter, [lead + text])) return;
    const isBelow =
      this.#width - lead.length < valueWidthMin && cellWidth(lead + text) > this.#width;
    if (isBelow && lead.trim() !== "") this.lines.push(line(" ", " ", span(lead, "faint")));
    const first = isBelow ? "  " : lead;
    wrapKeepingPlace(text, this.#width - first.length).forEach((piece, at) => {
      const before = at === 0 ? first : " ".repeat(first.length);
      this.lines.push(line(" ", " ", span(before, "faint"), span(piece, tone)));
    });
  }
}

/** Breaks a long path before the name of its file, rather than within that or its line number. */
function wrapKeepingPlace(text: string, width: number): readonly string[] {
  const pieces = wrapText(text, width);
  const from = Math.max(text.lastIndexOf("/"), text.lastIndexOf("\\")) + 1;
  const place = text.slice(from);
  const isSplit = pieces.length > 1 && (pieces.at(-1)?.length ?? 0) < place.length;
  const isPath = from > 0 && !text.startsWith("://", from - 3);
  if (!isSplit || !isPath || !/^\S+(?::|", line )\d/.test(place)) return pieces;
  const indent = Math.max(0, Math.min(text.search(/\S/) + 2, width - cellWidth(place)));
  return [...wrapText(text.slice(0, from), width), ...wrapText(" ".repeat(indent) + place, width)];
}
