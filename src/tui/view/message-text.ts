/** The state and the progress of a message in words. */
import { printJson } from "../../api/json-text.ts";
import type { ListedMessage } from "../source/dashboard-source.ts";
import { hasFailed } from "../source/failures.ts";

export function stateText(message: ListedMessage): string {
  if ("diedAtUnix" in message) return "dead";
  const { state, owner } = message;
  if (state === "in_flight") return `in flight at ${owner ?? "a consumer"}`;
  if (!hasFailed(message)) return state;
  return state === "delayed" ? "retrying" : "ready for a retry";
}

/** Empty if the message has none. */
export function progressText(message: ListedMessage): string {
  const progress = "progress" in message ? message.progress : undefined;
  return progress === undefined ? "" : printJson(progress);
}
