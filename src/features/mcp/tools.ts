/** The table of tools. A client puts all of it before its model, so every word costs. */
import type { StandardSchemaWithJSON } from "@modelcontextprotocol/server";
import { z } from "zod";
import type { Agent } from "./agent.ts";
import { lock, unlock } from "./locks.ts";
import { readNote, writeNote } from "./notes.ts";
import { overview } from "./overview.ts";
import { quoted, Refusal } from "./results.ts";
import { addTask, finishTask, takeTask } from "./tasks.ts";

const nameLengthMax = 200;
const textLengthMax = 8_000;
const waitSecondsMax = 300;

export interface Tool {
  readonly config: { readonly description: string; readonly inputSchema: StandardSchemaWithJSON };
  /** @throws Refusal, also for bad arguments; LockdError */
  run(agent: Agent, input: unknown): Promise<string>;
}

/** Its `run` checks the arguments, because a refusal by the SDK could not report a loss. */
function tool<Shape extends z.ZodRawShape>(
  description: string,
  shape: Shape,
  work: (agent: Agent, input: z.infer<z.ZodObject<Shape>>) => Promise<string>,
): Tool {
  const schema = z.strictObject(shape);
  const unchecked = { ...schema["~standard"], validate: (value: unknown) => ({ value }) };
  const run = async (agent: Agent, input: unknown): Promise<string> => {
    const { data, error } = schema.safeParse(input);
    if (error === undefined) return await work(agent, data);
    const faults = error.issues.map(({ path, message }) => [...path, quoted(message)].join(": "));
    const names = Object.keys(shape).join(", ") || "none";
    throw new Refusal(`Change the arguments. ${faults.join("; ")}. This tool takes: ${names}.`);
  };
  return { config: { description, inputSchema: { "~standard": unchecked } }, run };
}

const name = z.string().trim().min(1).max(nameLengthMax);
const text = z.string().min(1).max(textLengthMax);
const wait = z.number().min(0).max(waitSecondsMax).default(0).describe("best below 60");

export const tools: Readonly<Record<string, Tool>> = {
  overview: tool("Shows who holds and who waits for which lock, and counts tasks.", {}, overview),
  lock: tool(
    "Takes a shared resource, such as test-db, for you alone, until you unlock it or your " +
      "session ends. Others see why. Do not lock a name and then run a script that takes the " +
      "same name with `lockd run`: the script would wait for you.",
    { name, why: name, wait_seconds: wait },
    (agent, input) => lock(agent, input.name, input.why, input.wait_seconds * 1_000),
  ),
  unlock: tool("Releases a lock that you hold.", { name }, unlock),
  read_note: tool("Reads the latest entries of a shared note.", { name }, readNote),
  write_note: tool("Appends an entry to a shared note.", { name, text }, writeNote),
  add_task: tool("Adds a task to the queue that all agents share.", { text }, addTask),
  take_task: tool(
    "Gives the next task to you alone, until you call finish_task or your session ends.",
    { wait_seconds: wait },
    (agent, input) => takeTask(agent, input.wait_seconds * 1_000),
  ),
  finish_task: tool(
    "Ends your task: done removes it, later puts it back, failed retries it; give why as result.",
    { id: name, outcome: z.enum(["done", "later", "failed"]), result: text.optional() },
    (agent, input) => finishTask(agent, input.id, input.outcome, input.result),
  ),
};
