/** The tools for tasks. A task is a message of the queue `tasks`. */
import { PermanentError, type QueueMessage, type QueueSummary } from "../../index.ts";
import { NotText, readTextChunks } from "../../platform/bytes/text-encoding.ts";
import type { Agent, Holding } from "./agent.ts";
import { quoted, quotedTextMax, quotingNote, Refusal } from "./results.ts";
import { allowedWaitMs, unlessAborted, waitLimitText } from "./time-limits.ts";

const taskQueue = "tasks";

export async function addTask({ lockd, signal }: Agent, { text }: { text: string }) {
  // Each `later` counts as a delivery, and must not end the task.
  const { messageId } = await lockd.enqueue(taskQueue, text, { maxDeliveries: 0, signal });
  return `Added the task ${messageId}.`;
}

export async function takeTask(agent: Agent, waitMs: number): Promise<string> {
  const { lockd, holdings, owner, ttlMs: visibilityMs, signal } = agent;
  holdings.requireRoom();
  const options = { owner, visibilityMs, waitMs: allowedWaitMs(agent, waitMs), signal };
  const message = await lockd.dequeue(taskQueue, options);
  const task = message && renewedTask(message, agent);
  let text: string | null;
  try {
    text = message && quoted(await unlessAborted(beginningOf(message), signal), quotedTextMax);
  } catch (error) {
    if (message && error instanceof NotText) {
      // Given back, it would be the next task of every agent.
      await message.nack({ error: new PermanentError(error.message) });
      throw new Refusal(
        `The task ${message.messageId} has failed for good, because it is not UTF-8 text. Take the next one.`,
      );
    }
    await task?.giveBack().catch(() => {});
    throw error;
  } finally {
    if (waitMs > 0) await holdings.check({ signal });
  }
  if (task === null) return `No task is ready.${waitLimitText(waitMs)}`;
  await holdings.add(task, signal);
  const again = message?.attempts === 1 ? "" : " It was taken before, and may be partly done.";
  return `You hold ${task.label} until you call finish_task.${again}\n${text}\n${quotingNote}`;
}

/** A script may have enqueued any amount of text, also from a file in UTF-16. */
async function beginningOf({ payload }: QueueMessage): Promise<string> {
  let text = "";
  for await (const chunk of readTextChunks(payload.stream(), "the task", { allowsNul: true })) {
    text += Buffer.from(chunk).toString();
    if (text.length > quotedTextMax) break;
  }
  return text;
}

/** The library extends a message only while a handler runs, and a task outlives its call. */
function renewedTask(message: QueueMessage, { holdings, closeTimeoutMs }: Agent): Holding {
  // The wall clock also runs while the machine sleeps.
  let renewedAtMs = Date.now();
  // Two renewals in a row may fail.
  const everyMs = message.visibilityMs / 4;
  const timer = setInterval(() => {
    if (message.settled) clearInterval(timer);
    else void holdings.check({ timeoutMs: everyMs }, [task]);
  }, everyMs).unref();
  const task: Holding = {
    id: message.messageId,
    label: `the task ${message.messageId}`,
    message,
    isOverdue: () => Date.now() - renewedAtMs > message.visibilityMs,
    async renew(call) {
      const sentAtMs = Date.now();
      await message.extend(call);
      renewedAtMs = sentAtMs;
    },
    giveBack() {
      clearInterval(timer);
      return message.defer({ timeoutMs: closeTimeoutMs });
    },
  };
  return task;
}

type Outcome = "done" | "later" | "failed";

export async function finishTask(agent: Agent, id: string, outcome: Outcome, result?: string) {
  const { keepMs } = result !== undefined && outcome === "done" ? await taskSummary(agent) : {};
  const isDropped = result !== undefined && outcome !== "failed" && keepMs === undefined;
  const task = agent.holdings.find(id);
  if (!task?.message) throw new Refusal(`You hold no task ${quoted(id)}. See yours with overview.`);
  agent.signal.throwIfAborted();
  agent.holdings.held.delete(task);
  try {
    if (outcome === "done") await task.message.ack({ result });
    else await (outcome === "later" ? task.message.defer() : task.message.nack({ error: result }));
  } catch (error) {
    // The agent can call again, unless the next check finds the task lost.
    agent.holdings.held.add(task);
    // A call that is out of time has told the agent that it no longer holds the task.
    if (agent.signal.aborted) agent.holdings.lose(task);
    throw error;
  }
  const dropped = isDropped ? " Its result was NOT stored: write it to a note instead." : "";
  // The library counts no failure for a nack that follows an outage.
  const isExcused = Reflect.get(task.message, "isExcused") === true;
  const isLast = !isExcused && task.message.failureAttempts + 1 >= task.message.maxAttempts;
  const failed = isLast ? "has failed for good" : "has failed, and comes again after a pause";
  const effect = { done: "is done", later: "is back in the queue", failed }[outcome];
  return `The task ${id} ${effect}.${dropped}`;
}

/** Empty for a queue that has neither messages nor settings. */
export async function taskSummary({ lockd, signal }: Agent): Promise<Partial<QueueSummary>> {
  for await (const summary of lockd.queues.list({ namespace: lockd.namespace, signal })) {
    if (summary.queue === taskQueue) return summary;
  }
  return {};
}
