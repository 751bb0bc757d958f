/** The table of queues. */

import type { QueueSummary } from "../../api/queues.ts";
import { gap } from "../../cli/output/table.ts";
import { deliveryText, runningText, workersText } from "../../cli/queue/queue-output.ts";
import { queueId } from "../source/dashboard-source.ts";
import { isPrinted } from "../view-model/layout.ts";
import { focused } from "../view-model/state.ts";
import { type RenderContext, type Span, span, type Tone } from "./line.ts";
import { ageText, isAtLeast } from "./numbers.ts";
import { column, countCell, nameCell, right, type Table, table, unknown } from "./table.ts";
import { backlogCell, currentRate } from "./trends.ts";

function messages(name: "ready" | "delayed" | "retrying" | "inFlight" | "dead", tone: Tone) {
  return (queue: QueueSummary): Span => {
    const isLowerBound = isAtLeast(queue, name === "dead" ? "dead" : "messages");
    const count = countCell(queue[name] ?? 0, tone);
    return isLowerBound ? span(`${count.text}+`, count.tone) : count;
  };
}

/** Unless `hasDelivery`, a queue's pause or rate follows its name. */
export function queueColumns({ state }: RenderContext, hasDelivery: boolean) {
  const name = nameCell(state.size.columns, focused(state).snapshot?.queues.map(queueId) ?? []);
  const named = (queue: QueueSummary) =>
    name(`${queueId(queue)} ${hasDelivery ? "" : deliveryText(queue)}`.trim());
  const oldest = ({ oldestAgeSeconds: age }: QueueSummary) =>
    age === undefined ? unknown : ageText(age * 1000);
  const rate = (measure: "inRate" | "outRate") => (queue: QueueSummary) =>
    currentRate(state, queue, measure);
  const running = (queue: QueueSummary): Span =>
    span(runningText(queue, ageText), queue.longJobs ? "bad" : queue.inFlight ? "plain" : "faint");
  return {
    name: column("QUEUE", 14, named, { grow: 1, widthMax: 64, cut: "middle" }),
    ready: right("READY", 6, messages("ready", "plain")),
    delayed: right("DELAY", 6, messages("delayed", "plain")),
    retrying: right("RETRY", 6, messages("retrying", "caution"), { spare: 2 }),
    inFlight: right("FLIGHT", 6, messages("inFlight", "good"), { spare: 1 }),
    dead: right("DEAD", 6, messages("dead", "bad")),
    oldest: right("OLDEST", 7, oldest, { spare: 5 }),
    inRate: right("IN/S", 5, rate("inRate"), { spare: 9 }),
    outRate: right("OUT/S", 5, rate("outRate"), { spare: 9 }),
    workers: right<QueueSummary>("WORKERS", 7, workersText, { spare: 6 }),
    running: right("RUNNING", 7, running, { spare: 7 }),
  };
}

/** Cells for the margins, the name and three counts, and for each further count. */
const narrowestTable = 40;
const countWidth = 8;

/** A narrow window drops columns by their `spare`, so a wider one never has fewer. */
export function queueTable(
  context: RenderContext,
  shown: readonly QueueSummary[],
): Table<QueueSummary> {
  const { state } = context;
  const { columns } = state.size;
  const hasDelays = shown.some(({ delayed }) => delayed > 0);
  // Retries are a part of the delayed messages.
  const hasRetries = shown.some(({ retrying }) => retrying);
  // A pause or a rate follows the name, unless its column fits beside the counts.
  const longest = Math.max(0, ...shown.map((queue) => deliveryText(queue).length));
  const deliveryWidth = Math.max(longest, "DELIVERY".length);
  const countsWidth = narrowestTable + (Number(hasDelays) + Number(hasRetries)) * countWidth;
  const hasColumn = longest > 0 && columns >= countsWidth + gap.length + deliveryWidth;
  const deliveryCell = (queue: QueueSummary) =>
    span(deliveryText(queue) || "-", queue.paused ? "caution" : "faint");
  const delivery = column("DELIVERY", deliveryWidth, deliveryCell, { spare: 3 });
  const plotWidth = Math.min(32, Math.max(10, Math.floor((columns - 96) / 2)));
  const plotCell = (queue: QueueSummary) => backlogCell(context, queue, plotWidth);
  const plot = column("BACKLOG", plotWidth, plotCell, { spare: 4 });
  const { name, ready, delayed, retrying, ...others } = queueColumns(context, hasColumn);
  // A column of zeros comes late. A printed table has no plot, and so the room for it.
  const spareDelay = isPrinted(state) ? 5 : 8;
  const all = [
    name,
    ...(longest > 0 ? [delivery] : []),
    ...(isPrinted(state) ? [] : [plot]),
    ready,
    hasDelays ? delayed : { ...delayed, spare: spareDelay },
    ...(hasRetries ? [retrying] : []),
    ...Object.values(others),
  ];
  return table(all, columns, shown);
}
