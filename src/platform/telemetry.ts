/** The structured log of a server or command. */
import { escapeControls } from "../api/control-characters.ts";
import { printJson } from "../api/json-text.ts";
import { type LogFields, type Telemetry, telemetryOf } from "../ports/telemetry.ts";

export const logLevels = ["trace", "debug", "info", "warn", "error", "fatal", "none"] as const;
export type LogLevel = (typeof logLevels)[number];

/** Max bytes that wait for the reader of stderr: about 13,000 lines. */
export const logBufferBytesMax = 4 * 1024 * 1024;

/** Other spellings the configuration accepts. */
const levelAliases: Readonly<Record<string, LogLevel>> = {
  panic: "fatal",
  disabled: "none",
  off: "none",
};

export function parseLogLevel(text: string): LogLevel | undefined {
  const word = text.trim().toLowerCase();
  return logLevels.find((level) => level === word) ?? levelAliases[word];
}

export interface TelemetryOptions {
  readonly level: LogLevel;
  /** `console` is human-readable, `json` is one object a line (LOCKD_LOG_MODE). */
  readonly mode: "json" | "console";
  /** `time`, `level`, `message` in place of the short names (LOCKD_LOG_VERBOSE_FIELDS). */
  readonly verboseFields?: boolean;
  /** Where lines go; standard error unless a test says otherwise. */
  readonly write?: (line: string) => void;
}

/** Structured logs: one JSON object a line with ts, lvl, msg, app, sys and the fields, in order. */
export function openTelemetry(options: TelemetryOptions): Telemetry {
  const render =
    options.mode === "console" ? consoleLine : options.verboseFields ? verboseLine : jsonLine;
  const lineOf = (lvl: LogLevel, msg: string, fields: LogFields): string =>
    `${escapeControls(render({ ts: new Date().toISOString(), lvl, msg }, fields))}\n`;
  const write =
    options.write ??
    stderrWriter((lines) => lineOf("warn", "log.dropped", { sys: "cli.root", lines }));
  return telemetryOf((lvl) => {
    if (logLevels.indexOf(lvl) < logLevels.indexOf(options.level)) return () => {};
    return (sys, event, fields) => write(lineOf(lvl, event, { sys, ...fields }));
  });
}

/**
 * Once the buffer is full, drops lines until the reader has emptied it. That leaves one gap, and
 * the notice stands in its place.
 */
function stderrWriter(noticeOf: (dropped: number) => string): (line: string) => void {
  // A string would become a slice of Node's buffer pool, and retain all of that while it waits.
  const encoder = new TextEncoder();
  let dropped = 0;
  const endGap = (): void => {
    process.stderr.write(noticeOf(dropped));
    dropped = 0;
  };
  return (line) => {
    if (dropped === 0 && process.stderr.writableLength < logBufferBytesMax) {
      process.stderr.write(encoder.encode(line));
      return;
    }
    if (dropped === 0) process.stderr.once("drain", endGap);
    dropped += 1;
  };
}

interface LineHeader {
  readonly ts: string;
  readonly lvl: LogLevel;
  readonly msg: string;
}

function jsonLine(header: LineHeader, fields: LogFields): string {
  return printJson({ ...header, app: "lockd", ...fields });
}

function verboseLine(
  { ts: time, lvl: level, msg: message }: LineHeader,
  fields: LogFields,
): string {
  return printJson({ time, level, message, app: "lockd", ...fields });
}

function consoleLine({ ts, lvl, msg }: LineHeader, fields: LogFields): string {
  const defined = Object.entries(fields).filter(([, value]) => value !== undefined);
  const rest = defined.map(([name, value]) => `${name}=${consoleValue(String(value))}`);
  return `${ts} ${lvl.toUpperCase().padEnd(5)} ${msg} ${rest.join(" ")}`;
}

/** Quotes a text that would look like further fields, since users choose names such as keys. */
function consoleValue(text: string): string {
  return /^"|\s\S*=/.test(text) ? printJson(text) : text;
}
