/** The table of `queue peek`. Scripts may cut it by position, so new columns go last. */
import { printJson } from "../../api/json-text.ts";
import { causeText } from "../../api/last-error.ts";
import { isHeldUntilDecided, type QueuedMessage } from "../../api/observation.ts";
import { isoTime } from "../../platform/text.ts";
import { cut } from "../output/cells.ts";
import { table } from "../output/plain-text.ts";
import { payloadStartText } from "./payload-start.ts";

const payloadWidth = 100;
const progressWidth = 60;
const errorWidth = 160;

function untilText(message: QueuedMessage): string {
  if (message.state === "ready") return "-";
  return isHeldUntilDecided(message) ? "decided" : isoTime(message.notVisibleUntilUnix);
}

function startedText({ startedAtUnix }: QueuedMessage): string {
  return startedAtUnix === undefined ? "-" : isoTime(startedAtUnix);
}

function progressText({ progress }: QueuedMessage): string {
  return progress === undefined ? "-" : cut(printJson(progress), progressWidth);
}

function retryingText({ retrying, lastError }: QueuedMessage): string {
  if (!retrying) return "-";
  return lastError === undefined ? "a failure" : cut(causeText(lastError), errorWidth);
}

export function messageTable(messages: readonly QueuedMessage[]): string {
  const head = ["MESSAGE", "STATE", "SENT", "UNTIL", "ATTEMPTS", "BYTES", "GROUP", "OWNER"];
  const hasUnique = messages.some(({ unique }) => unique !== undefined);
  const hasProgress = messages.some(({ progress }) => progress !== undefined);
  const hasRetries = messages.some(({ retrying }) => retrying);
  const rows = messages.map((one) => [
    one.messageId,
    one.state,
    isoTime(one.enqueuedAtUnix),
    untilText(one),
    String(one.attempts),
    String(one.payloadBytes),
    one.group ?? "-",
    one.owner ?? "-",
    ...(hasUnique ? [one.unique ?? "-"] : []),
    startedText(one),
    payloadStartText(one, payloadWidth),
    ...(hasProgress ? [progressText(one)] : []),
    ...(hasRetries ? [retryingText(one)] : []),
  ]);
  if (hasUnique) head.push("UNIQUE");
  head.push("STARTED", "PAYLOAD");
  if (hasProgress) head.push("PROGRESS");
  if (hasRetries) head.push("RETRYING AFTER");
  return table(head, rows);
}
