/** Fields of one log line. Never put state, payloads or key material in here. */
export type LogFields = Readonly<Record<string, string | number | boolean | undefined>>;

/**
 * Structured log with its origin (`sys`) and a stable dotted event name as the message.
 */
export interface Telemetry {
  trace(sys: string, event: string, fields?: LogFields): void;
  debug(sys: string, event: string, fields?: LogFields): void;
  info(sys: string, event: string, fields?: LogFields): void;
  warn(sys: string, event: string, fields?: LogFields): void;
  error(sys: string, event: string, fields?: LogFields): void;
}

/** Builds a logger from a function that makes the method of each level. */
export function telemetryOf(at: (level: keyof Telemetry) => Telemetry["info"]): Telemetry {
  return {
    trace: at("trace"),
    debug: at("debug"),
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
  };
}

/** Drops everything; for callers that did not ask for logs. */
export const silentTelemetry: Telemetry = telemetryOf(() => () => {});
