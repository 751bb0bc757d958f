/** The table of tools. A client puts all of it before its model, so every word costs. */
import type { StandardSchemaWithJSON, ToolAnnotations } from "@modelcontextprotocol/server";
import { z } from "zod";
import type { Agent } from "./agent.ts";
import { lock, unlock } from "./locks.ts";
import { readNote, writeNote } from "./notes.ts";
import { overview } from "./overview.ts";
import { quoted, Refusal } from "./results.ts";
import { addTask, finishTask, takeTask } from "./tasks.ts";
import { waitMsMax } from "./time-limits.ts";

const nameLengthMax = 200;
const textLengthMax = 8_000;
const waitSecondsMax = 300;

export type Arguments = Readonly<Record<string, unknown>>;

export interface Tool {
  readonly config: {
    readonly description: string;
    readonly inputSchema: StandardSchemaWithJSON;
    readonly annotations: ToolAnnotations;
  };
  readonly argumentNames: readonly string[];
  /** @throws Refusal, also for bad arguments; LockdError */
  run(agent: Agent, input: Arguments): Promise<string>;
}

/** Its `run` checks the arguments, because a refusal by the SDK could not report a loss. */
function tool<Shape extends z.ZodRawShape>(
  description: string,
  effect: ToolAnnotations,
  shape: Shape,
  work: (agent: Agent, input: z.infer<z.ZodObject<Shape>>) => Promise<string>,
): Tool {
  const schema = z.object(shape);
  const argumentNames = Object.keys(shape);
  const unchecked = { ...schema["~standard"], validate: (value: unknown) => ({ value }) };
  const run = async (agent: Agent, input: Arguments): Promise<string> => {
    const { data, error } = schema.safeParse(withoutBlanks(shape, input));
    if (error === undefined) return await work(agent, data);
    const faults = error.issues.map(({ path, message }) => [...path, quoted(message)].join(": "));
    const names = argumentNames.join(", ");
    throw new Refusal(`Change the arguments. ${faults.join("; ")}. This tool takes: ${names}.`);
  };
  // No tool reaches anything but its namespace of one store.
  const annotations = { ...effect, openWorldHint: false };
  const inputSchema = { "~standard": unchecked };
  return { config: { description, inputSchema, annotations }, argumentNames, run };
}

/** Clients fill in optional arguments with null or "", and a model cannot prevent that. */
function withoutBlanks(shape: z.ZodRawShape, input: Arguments): Arguments {
  const given = { ...input };
  for (const [name, field] of Object.entries(shape)) {
    const isOptional = z.safeParse(field, undefined).success;
    if (isOptional && (given[name] === null || given[name] === "")) given[name] = undefined;
  }
  return given;
}

/** Clients also send numbers as text. `Number` alone would accept `true`, `[]` and "0x10". */
function fromDecimalText(value: unknown): unknown {
  return typeof value === "string" && /^-?\d+(\.\d+)?$/.test(value.trim()) ? Number(value) : value;
}

const reads = { readOnlyHint: true, destructiveHint: false, idempotentHint: true };
const sets = { readOnlyHint: false, destructiveHint: false, idempotentHint: true };
const adds = { readOnlyHint: false, destructiveHint: false, idempotentHint: false };
const deletes = { readOnlyHint: false, destructiveHint: true, idempotentHint: true };

const name = z.string().trim().min(1).max(nameLengthMax);
const text = z.string().min(1).max(textLengthMax);
const seconds = z.number().min(0).max(waitSecondsMax).default(0);
const wait = z
  .preprocess(fromDecimalText, seconds)
  .describe(`a call returns after ${waitMsMax / 1_000} s; then call again`);

export const tools: Readonly<Record<string, Tool>> = {
  overview: tool(
    "Shows who holds and who waits for which lock, and counts tasks.",
    reads,
    {},
    overview,
  ),
  lock: tool(
    "Takes a shared resource, such as test-db, for you alone, until you unlock it or your " +
      "session ends. Others see why; a second call with another why is refused. Do not lock a " +
      "name and then run a script that takes the same name with `lockd run`: the script would " +
      "wait for you.",
    sets,
    { name, why: name, wait_seconds: wait },
    (agent, input) => lock(agent, input.name, input.why, input.wait_seconds * 1_000),
  ),
  unlock: tool("Releases a lock that you took yourself.", sets, { name }, unlock),
  read_note: tool("Reads the latest entries of a shared note.", reads, { name }, readNote),
  write_note: tool("Appends an entry to a shared note.", adds, { name, text }, writeNote),
  add_task: tool("Adds a task to the queue that all agents share.", adds, { text }, addTask),
  take_task: tool(
    "Gives the next task to you alone, until you call finish_task or your session ends.",
    adds,
    { wait_seconds: wait },
    (agent, input) => takeTask(agent, input.wait_seconds * 1_000),
  ),
  finish_task: tool(
    "Ends your task: done removes it, later puts it back, failed retries it; give why as result.",
    deletes,
    { id: name, outcome: z.enum(["done", "later", "failed"]), result: text.optional() },
    (agent, input) => finishTask(agent, input.id, input.outcome, input.result),
  ),
};
