/**
 * Progress on stderr, shown after the first second: a bar on a terminal, JSON lines on request,
 * otherwise nothing.
 */

import { plainText, spanText } from "../../platform/text.ts";
import { asLines } from "./plain-text.ts";

export type ProgressMode = "bar" | "json" | "off";

export interface Work {
  readonly label: string;
  /** Undefined when unknown. */
  readonly total: number | undefined;
  /** The unit, for example `letters`; bytes by default. */
  readonly counted?: string | undefined;
}

export interface WorkState extends Work {
  readonly done: number;
  readonly elapsedMs: number;
}

/** Work that finishes within this time shows no progress. */
const quietMs = 1_000;

/** Update intervals of the bar and of JSON lines. */
const barPauseMs = 200;
const jsonPauseMs = 1_000;

/** Assumed when the terminal reports no width. */
const columnsDefault = 80;

const barColumns = 24;

/** One line for a terminal of `columns`. */
export function progressLine(state: WorkState, columns: number): string {
  const { done, elapsedMs, counted } = state;
  const label = plainText(state.label);
  const perSecond = elapsedMs > 0 ? (done / elapsedMs) * 1_000 : 0;
  const amountText = counted === undefined ? sizeText : (n: number) => String(Math.round(n));
  const things = counted === undefined ? "" : ` ${counted}`;
  const speed = `${amountText(perSecond)}/s`;
  if (state.total === undefined || state.total === 0) {
    return fitted([label, `${amountText(done)}${things}`, speed], columns);
  }
  // More items may have arrived since the total was counted.
  const total = Math.max(state.total, done);
  const share = done / total;
  const filled = Math.floor(share * barColumns);
  const bar = `[${"#".repeat(filled)}${"-".repeat(barColumns - filled)}]`;
  const percent = `${String(Math.floor(share * 100)).padStart(3)}%`;
  const left =
    perSecond > 0 ? `${spanText(Math.ceil((total - done) / perSecond) * 1_000)} left` : "";
  const amount = `${amountText(done)} of ${amountText(total)}${things}`;
  return fitted([label, bar, percent, amount, speed, left], columns);
}

/** Joins the parts to fit, shortening the label first and then dropping parts from the end. */
function fitted([label = "", ...rest]: readonly string[], columns: number): string {
  const parts = rest.filter((part) => part !== "");
  const width = (): number => parts.join("  ").length + 2;
  while (parts.length > 1 && width() + Math.min(label.length, 8) > columns - 1) parts.pop();
  const room = Math.max(0, columns - 1 - width());
  const shown = label.length > room ? `${label.slice(0, Math.max(0, room - 3))}...` : label;
  return [shown, ...parts].join("  ").slice(0, columns - 1);
}

/** One JSON line, for programs. */
export function progressJson({ label, done, total, elapsedMs, counted }: WorkState): string {
  const rounded = Math.round(elapsedMs);
  const amounts =
    counted === undefined ? { bytes: done, total_bytes: total } : { counted, done, total };
  return JSON.stringify({ progress: label, ...amounts, elapsed_ms: rounded });
}

const units = ["B", "KiB", "MiB", "GiB", "TiB"] as const;

export function sizeText(bytes: number): string {
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  const digits = unit === 0 || value >= 100 ? 0 : 1;
  return `${value.toFixed(digits)} ${units[unit]}`;
}

export interface ProgressFlags {
  readonly progress: string;
  readonly json: boolean;
}

/** Resolves `--progress`; with `--json` there is no bar, as errors on stderr are JSON then. */
export function progressMode(
  { progress, json }: ProgressFlags,
  isTerminal = process.stderr.isTTY,
): ProgressMode {
  if (progress === "json") return "json";
  return progress === "auto" && isTerminal && !json ? "bar" : "off";
}

export interface ProgressOutput {
  readonly columns?: number;
  write(text: string): unknown;
}

/** Draws progress on a timer, so that a stall is visible. */
export class Progress {
  readonly #work: Work;
  readonly #mode: ProgressMode;
  readonly #output: ProgressOutput;
  readonly #startedMs = performance.now();
  #done = 0;
  #drawn = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(work: Work, mode: ProgressMode, output: ProgressOutput = process.stderr) {
    this.#work = work;
    this.#mode = mode;
    this.#output = output;
  }

  /** Passes bytes through and counts them; the count restarts when a body is read again. */
  async *of(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    this.start();
    this.#done = 0;
    try {
      for await (const chunk of source) {
        this.#done += chunk.byteLength;
        yield chunk;
      }
    } finally {
      this.stop();
    }
  }

  start(): void {
    if (this.#mode === "off" || this.#timer !== undefined) return;
    const pauseMs = this.#mode === "bar" ? barPauseMs : jsonPauseMs;
    this.#timer = setInterval(() => this.#show(), pauseMs).unref();
  }

  /** Sets the amount done; it is drawn on the next tick. */
  reach(done: number): void {
    this.#done = done;
  }

  /** Erases the bar, so that later output starts on a clean line. */
  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    if (this.#drawn) this.#output.write("\r\u001b[K");
    this.#drawn = false;
  }

  #show(): void {
    const elapsedMs = performance.now() - this.#startedMs;
    if (elapsedMs < quietMs) return;
    const state = { ...this.#work, done: this.#done, elapsedMs };
    if (this.#mode === "json") {
      this.#output.write(asLines(progressJson(state)));
      return;
    }
    this.#drawn = true;
    // Terminals of unknown width report 0.
    this.#output.write(`\r${progressLine(state, this.#output.columns || columnsDefault)}\u001b[K`);
  }
}
