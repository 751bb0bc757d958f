/** The details of a last error, for the commands that show a message. */
import { errorLines } from "../../api/error-lines.ts";
import { isJsonObject, plainJson } from "../../api/json-text.ts";
import { noteLines } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";

/**
 * Repeats an error that has a stack, causes or stderr as text, because JSON has each on one line.
 * It goes to stderr: scripts parse the JSON on stdout.
 */
export function noteFailureDetails(lastError: unknown, flags: { readonly json?: boolean }): void {
  const stored = plainJson(lastError);
  const error = isJsonObject(stored) ? (stored.previous ?? stored) : undefined;
  if (flags.json === true || !isJsonObject(error)) return;
  if ((error.stack ?? error.causes ?? error.stderr) === undefined) return;
  noteLines(asLines(["last error:", ...errorLines(error).map((line) => `  ${line}`)]));
}
