/** The tools for tasks. A task is a message of the queue `tasks`. */
import type { QueueMessage, QueueSummary } from "../../index.ts";
import type { Agent, Holding } from "./agent.ts";
import { quoted, quotedTextMax, quotingNote, Refusal } from "./results.ts";

const taskQueue = "tasks";

export async function addTask({ lockd, signal }: Agent, text: string): Promise<string> {
  return `Added the task ${(await lockd.enqueue(taskQueue, text, { signal })).messageId}.`;
}

export async function takeTask(agent: Agent, waitMs: number): Promise<string> {
  const { lockd, holdings, owner, ttlMs: visibilityMs, signal } = agent;
  const message = await lockd.dequeue(taskQueue, { owner, visibilityMs, waitMs, signal });
  if (message === null) return "No task is ready.";
  const text = quoted(await beginningOf(message), quotedTextMax);
  const task = renewedTask(message, agent);
  await holdings.add(task, signal);
  const again = message.attempts > 1 ? " It was taken before, and may be partly done." : "";
  return `You hold ${task.label} until you call finish_task.${again}\n${text}\n${quotingNote}`;
}

/** A script may have enqueued any amount of text, also from a file in UTF-16. */
async function beginningOf({ payload }: QueueMessage): Promise<string> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of payload.stream()) {
    bytes = Buffer.concat([bytes, chunk]);
    if (bytes.length > 4 * quotedTextMax) break;
  }
  return new TextDecoder(bytes[0] === 0xff ? "utf-16le" : "utf-8").decode(bytes);
}

/** The library extends a message only while a handler runs, and a task outlives its call. */
function renewedTask(message: QueueMessage, { holdings, closeTimeoutMs }: Agent): Holding {
  // The wall clock also runs while the machine sleeps.
  let renewedAtMs = Date.now();
  // Two renewals in a row may fail.
  const everyMs = message.visibilityMs / 4;
  const timer = setInterval(() => {
    if (message.settled) clearInterval(timer);
    else void holdings.check(task, everyMs);
  }, everyMs).unref();
  const task: Holding = {
    id: message.messageId,
    label: `the task ${message.messageId}`,
    message,
    isOverdue: () => Date.now() - renewedAtMs > message.visibilityMs,
    async renew(timeoutMs) {
      const sentAtMs = Date.now();
      await message.extend({ timeoutMs });
      renewedAtMs = sentAtMs;
    },
    giveBack() {
      clearInterval(timer);
      return message.defer({ timeoutMs: closeTimeoutMs });
    },
  };
  return task;
}

const effects = {
  done: "is done",
  later: "is back in the queue",
  failed: "has failed. It comes again after a pause, unless that was its last attempt",
};

type Outcome = keyof typeof effects;

export async function finishTask(agent: Agent, id: string, outcome: Outcome, result?: string) {
  const isDropped = result !== undefined && !(await keepsResult(agent, outcome));
  const task = agent.holdings.find(id);
  if (!task?.message) throw new Refusal(`You hold no task ${quoted(id)}. See yours with overview.`);
  agent.holdings.held.delete(task);
  try {
    if (outcome === "done") await task.message.ack({ result });
    else await (outcome === "later" ? task.message.defer() : task.message.nack({ error: result }));
  } catch (error) {
    // The agent can call again, unless the next check finds the task lost.
    agent.holdings.held.add(task);
    throw error;
  }
  const dropped = isDropped ? " Its result was NOT stored: write it to a note instead." : "";
  return `The task ${id} ${effects[outcome]}.${dropped}`;
}

async function keepsResult(agent: Agent, outcome: Outcome): Promise<boolean> {
  if (outcome !== "done") return outcome === "failed";
  return (await taskCounts(agent)).keepMs !== undefined;
}

/** Empty for a queue that has neither messages nor settings. */
export async function taskCounts({ lockd, signal }: Agent): Promise<Partial<QueueSummary>> {
  for await (const summary of lockd.queues.list({ namespace: lockd.namespace, signal })) {
    if (summary.queue === taskQueue) return summary;
  }
  return {};
}
