import { type LogFields, telemetryOf } from "../../../src/ports/telemetry.ts";

/** A logger that keeps its lines. */
export function logLines() {
  const lines: (LogFields & { readonly event: string })[] = [];
  const telemetry = telemetryOf((level) => (sys, event, fields) => {
    lines.push({ level, sys, event, ...fields });
  });
  return { lines, telemetry };
}
