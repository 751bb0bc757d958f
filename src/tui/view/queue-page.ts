/** The page of a queue: its counts and plots, its failures by error, dead letters and messages. */

import type { QueuedMessage } from "../../api/observation.ts";
import type { QueueSummary } from "../../api/queues.ts";
import { cellWidth, cut } from "../../cli/output/cells.ts";
import { payloadStartText } from "../../cli/queue/payload-start.ts";
import { deliveryText, workersPhrase } from "../../cli/queue/queue-output.ts";
import type { QueueProblem } from "../../cli/queue/queue-problems.ts";
import {
  type Detail,
  type FailureSample,
  type ListedMessage,
  type QueueName,
  type QueueSearch,
  queueId,
} from "../source/dashboard-source.ts";
import { failureText, hasFailed } from "../source/failures.ts";
import { firstListPage, type ListPage, type Scan } from "../source/scan.ts";
import { backlogTrend } from "../view-model/backlog-trend.ts";
import { type DashboardState, focused } from "../view-model/state.ts";
import { stuckItemsOf } from "../view-model/stuck-rows.ts";
import { progressText, stateText } from "./message-text.ts";
import { ageText, counted, grouped, isAtLeast } from "./numbers.ts";
import type { PanelWriter } from "./panel-writer.ts";
import { plotLines, trendText } from "./trends.ts";

type QueueDetail = Extract<Detail, { readonly kind: "queue" }>;

const payloadWidthMin = 30;

/** The lists below the groups should stay within reach. */
const groupsMax = 10;

/** Cells of an error or a progress in a list; the message's page has the rest. */
const textWidthMax = 200;

export function queuePage(
  out: PanelWriter,
  search: QueueSearch,
  detail: QueueDetail,
  state: DashboardState,
): void {
  const { summary, dead, damaged, live, failures } = detail;
  const { namespace, queue, ready, delayed, inFlight } = summary;
  if (search.cause === undefined) countFields(out, detail, state);
  else out.fields([["error", search.cause, "bad"]]);
  if (failures) plotLines(out, state, summary);
  if (failures && (failures.groups.length > 0 || summary.retrying))
    failureLines(out, summary, failures, state);
  const row = (message: ListedMessage, unix: number, text: string): void => {
    const { messageId, payloadStartBase64 } = message;
    // No command takes a part of an id, so a narrow window leaves it to the message's page.
    const cells = state.size.columns >= 110 ? [messageId, out.ago(unix)] : [out.ago(unix)];
    // The payload fills the line, or else takes one more.
    const room = Math.max(
      state.size.columns - 6 - cellWidth([...cells, text].join("  ")),
      payloadWidthMin,
    );
    const payload = payloadStartBase64 ? `: ${payloadStartText(message, room)}` : "";
    out.link({ kind: "message", namespace, queue, messageId }, [...cells, text + payload]);
  };
  const from = search.cursors?.at(-1);
  const isSearch = Boolean(search.filter) || search.cause !== undefined;
  const letters = extentText(dead, from?.dead, isSearch, totalText(summary, "dead", summary.dead));
  out.heading(summary.dead === 0 ? "no dead letters" : `dead letters: ${letters}`);
  for (const { detail } of damaged) out.text(`damaged: ${detail}`, "bad");
  for (const letter of dead.items) {
    row(letter, letter.diedAtUnix, cut(failureText(letter), textWidthMax));
  }
  const total = ready + delayed + inFlight;
  if (total + live.looked > 0) {
    const extent = extentText(live, from?.live, isSearch, totalText(summary, "messages", total));
    out.heading(`messages: ${extent}`);
  }
  for (const message of live.items) {
    row(message, message.enqueuedAtUnix, messageText(out, message));
  }
  if (dead.cursor ?? live.cursor) out.gap().text("down loads more, End looks on", "faint");
}

/** What is stuck about a queue, or about one of its messages, and what to do. */
export function problemFields(
  out: PanelWriter,
  subject: QueueName & { readonly messageId?: string },
  state: DashboardState,
): void {
  const isAbout = (problem: QueueProblem): boolean =>
    queueId(problem) === queueId(subject) && problem.messageId === subject.messageId;
  for (const problem of stuckItemsOf(focused(state).snapshot).problems.filter(isAbout)) {
    const since = out.isScreenReader ? "" : `, for ${ageText(problem.sinceSeconds * 1000)}`;
    out
      .fields([
        ["stuck", problem.text + since, "bad"],
        ["next", problem.next],
      ])
      .gap();
  }
}

function countFields(out: PanelWriter, { summary, stats }: QueueDetail, state: DashboardState) {
  const { ready, delayed, retrying, inFlight, oldestAgeSeconds: age } = summary;
  const counts = [
    `${totalText(summary, "messages", ready)} ready`,
    `${grouped(delayed)} delayed${retryingText(summary)}`,
    `${grouped(inFlight)} in flight`,
  ];
  const trend = backlogTrend(focused(state), summary);
  const isServed = focused(state).snapshot?.mode === "server";
  const waiting = isServed ? `, ${counted(stats.waitingConsumers, "consumer")} waiting` : "";
  // Without a server, the queue's row also counts the workers that were seen between two polls.
  const row = focused(state).snapshot?.queues.find((queue) => queueId(queue) === queueId(summary));
  const workers =
    stats.workersAtLeast && row?.workersAtLeast && (row.workers ?? 0) > (stats.workers ?? 0)
      ? row
      : stats;
  out.fields([
    ["messages", counts.join(", "), retrying ? "caution" : "plain"],
    ["backlog", trendText(trend, out.isScreenReader), trend.kind === "grows" ? "caution" : "plain"],
    deliveryText(summary) !== "" && ["delivery", deliveryText(summary), "caution"],
    age !== undefined && !out.isScreenReader && ["oldest", `ready for ${ageText(age * 1000)}`],
    ["served by", workersPhrase(workers) + waiting],
  ]);
}

/** Follows the number of delayed messages. */
export function retryingText({ retrying }: QueueSummary): string {
  return retrying ? ` (${grouped(retrying)} retrying)` : "";
}

function totalText(summary: QueueSummary, kind: "messages" | "dead", count: number): string {
  return `${isAtLeast(summary, kind) ? "at least " : ""}${grouped(count)}`;
}

/** Which part of a list is shown, or how far a search has got. */
function extentText(
  { items, looked }: Scan<unknown>,
  from: ListPage = firstListPage,
  isSearch: boolean,
  total: string,
): string {
  const seen = grouped(from.looked + looked);
  if (isSearch) {
    const earlier = from.offset > 0 ? `, ${grouped(from.offset)} on earlier pages` : "";
    return `${grouped(items.length)} fit${earlier}; looked at ${seen} of ${total}`;
  }
  if (looked === 0 && from.looked > 0) return `${total}, on earlier pages`;
  return from.looked === 0 && seen === total
    ? total
    : `${grouped(from.looked + 1)} to ${seen} of ${total}, oldest first`;
}

function failureLines(
  out: PanelWriter,
  summary: QueueSummary,
  { groups, letters, messages }: FailureSample,
  { writable }: DashboardState,
): void {
  const { namespace, queue, ready, delayed, inFlight, retrying, dead } = summary;
  const part = (looked: number, total: number, noun: string): string =>
    `${looked < total ? "the oldest " : ""}${counted(looked, noun)}`;
  const sample = [
    messages > 0 && part(messages, ready + delayed + inFlight, "message"),
    letters > 0 && part(letters, dead, "dead letter"),
  ];
  out.heading(`failures by error, in ${sample.filter(Boolean).join(" and ")}`);
  if (groups.length === 0) out.text("none is among them; /retrying looks further");
  const shown = groups.slice(0, groupsMax);
  const counts = shown.map((group) =>
    (["retrying", "dead"] as const)
      .flatMap((kind) => (group[kind] > 0 ? `${grouped(group[kind])} ${kind}` : []))
      .join(", "),
  );
  const width = Math.max(...counts.map(({ length }) => length));
  shown.forEach(({ cause }, at) => {
    const count = (counts[at] ?? "").padStart(width);
    out.link({ kind: "queue", namespace, queue, cause }, [count, cause]);
  });
  if (groups.length > groupsMax)
    out.text(`and ${counted(groups.length - groupsMax, "rarer error")}`);
  const repairs = [retrying && "T retries all now", dead && "D puts the dead back"].filter(Boolean);
  if (repairs.length === 0) return;
  out.text(`after the repair${writable ? "" : ", with --write"}: ${repairs.join(", ")}`, "faint");
}

function messageText(out: PanelWriter, message: QueuedMessage): string {
  const { state, startedAtUnix, notVisibleUntilUnix, payloadBytes } = message;
  const until = state === "delayed" ? ` at ${out.moment(notVisibleUntilUnix * 1000)}` : "";
  const since = startedAtUnix === undefined ? "" : ` since ${out.time(startedAtUnix)}`;
  const progress = cut(progressText(message), textWidthMax);
  const how = hasFailed(message)
    ? `${until} after "${cut(failureText(message), textWidthMax)}"`
    : `${until.replace("at", "until")}${since}${progress && `, progress ${progress}`}`;
  return `${stateText(message)}${how}, ${counted(payloadBytes, "byte")}`;
}
