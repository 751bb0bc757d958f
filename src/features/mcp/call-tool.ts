/** Runs one call of a tool within its time limit, and puts the result together. */
import { isRetryable, LockdError, LockdTimeoutError } from "../../index.ts";
import type { Agent } from "./agent.ts";
import { quoted, quotingNote, Refusal } from "./results.ts";
import { callMsMax, unlessAborted } from "./time-limits.ts";
import type { Arguments, Tool } from "./tools.ts";

const overdueText =
  "The store did not respond in time, so call again soon. " +
  "Writing a note, or adding or finishing a task, may have taken effect nevertheless.";

/** @throws only if the client has cancelled the call */
export async function callTool(caller: Omit<Agent, "startedAtMs">, tool: Tool, input: Arguments) {
  const { holdings } = caller;
  const overdue = new AbortController();
  const timer = setTimeout(() => overdue.abort(new Refusal(overdueText)), callMsMax);
  const signal = AbortSignal.any([caller.signal, overdue.signal]);
  const agent = { ...caller, signal, startedAtMs: performance.now() };
  const work = holdings.check({ signal }).then(() => {
    signal.throwIfAborted();
    return tool.run(agent, input);
  });
  // The signal does not end every step: a commit or a release waits for its response.
  const { text, isError } = await unlessAborted(work, overdue.signal).then(
    (done) => ({ text: done, isError: false }),
    (error: unknown) => ({ text: failureText(error), isError: true }),
  );
  clearTimeout(timer);
  // Nobody reads the result of a cancelled call, so the losses are left for the next one.
  caller.signal.throwIfAborted();
  const lines = [...holdings.takeLosses(), text];
  const ignored = Object.keys(input).filter((name) => !tool.argumentNames.includes(name));
  if (ignored.length > 0) lines.push(`Ignored unknown arguments: ${quoted(ignored.join(", "))}.`);
  lines.push(`You now hold ${holdings.heldText()}.`);
  return { text: lines.join("\n"), isError };
}

function failureText(error: unknown): string {
  if (error instanceof Refusal) return error.message;
  const isTransient = isRetryable(error) || error instanceof LockdTimeoutError;
  let advice = isTransient ? "Call again soon" : "Change the arguments, or tell your user";
  if (error instanceof LockdError && error.outcomeUnknown) advice = "It may have taken effect";
  return `The call failed: ${quoted(String(error))}. ${advice}.\n${quotingNote}`;
}
