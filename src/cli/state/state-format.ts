/** Reads and writes states as JSON, with number literals preserved, or as YAML. */

import path from "node:path";
import type { StateResult, UpdateRequest, UpdateResult } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { emptyInput, UsageError } from "../../api/usage-error.ts";
import { readAll } from "../../platform/bytes/chunks.ts";
import { positionAfter } from "../../platform/bytes/text-encoding.ts";
import { commandInput, fileAdvice } from "../input/input.ts";
import { fileText, textChunks } from "../input/input-text.ts";
import { jsonToYaml, yamlToJson } from "../input/yaml-json.ts";
import { prettyJson, writeTo } from "../output/output.ts";

export const stateTypes = ["auto", "raw", "json", "yaml"] as const;
export type StateType = (typeof stateTypes)[number];

/** Resolves `auto` by the file extension, defaulting to JSON. */
function resolvedType(type: StateType, file: string | undefined): Exclude<StateType, "auto"> {
  if (type !== "auto") return type;
  const extension = file === undefined ? "" : path.extname(file).toLowerCase();
  return extension === ".yaml" || extension === ".yml" ? "yaml" : "json";
}

/**
 * `raw` returns bytes. The other formats return text, whose control characters are escaped on
 * output.
 */
export async function formatState(
  bytes: Uint8Array,
  type: "raw" | "json" | "yaml",
): Promise<Uint8Array | string> {
  if (type === "raw") {
    return bytes.at(-1) === 0x0a ? bytes : Buffer.concat([bytes, Buffer.from("\n")]);
  }
  const text = Buffer.from(bytes).toString("utf8");
  return type === "json" ? prettyJson(text) : await jsonToYaml(text);
}

/**
 * Converts input to compact JSON. Empty input is an error: its producer has probably failed.
 * @throws UsageError with the position of a syntax error
 */
export async function compactInput(
  provided: Uint8Array,
  type: "json" | "yaml",
  name: string,
): Promise<Uint8Array> {
  const text = fileText(provided, name);
  if (text.trim() === "") throw emptyInput(name);
  if (type === "yaml") return Buffer.from(await yamlToJson(text, name));
  const { compactJson, JsonSyntaxError } = await import("../../platform/json/compact.ts");
  const { jsonDepthMax } = await import("../../engine/limits.ts");
  const bytes = Buffer.from(text);
  try {
    return compactJson(bytes, jsonDepthMax);
  } catch (error) {
    if (!(error instanceof JsonSyntaxError)) throw error;
    const { line, column } = positionAfter(bytes.subarray(0, error.position));
    const advice = name === "--data" ? fileAdvice(text) : undefined;
    const problem = `${name} is not JSON: ${error.reason} (line ${line}, column ${column})`;
    throw new UsageError(advice === undefined ? problem : `${problem}; ${advice}`);
  }
}

/**
 * Writes a state in the requested format and returns its stored size. Raw output is streamed.
 * @throws file_unwritable
 */
export async function printState(
  { exists, body, size }: StateResult,
  to: { readonly file: string | undefined; readonly type: StateType },
): Promise<number> {
  const type = resolvedType(to.type, to.file);
  if (!exists) await writeTo(to.file, "null\n");
  else if (type === "raw" && !(body instanceof Uint8Array))
    await writeTo(to.file, withLineEnd(body));
  else {
    const bytes = body instanceof Uint8Array ? body : await readAll(body);
    await writeTo(to.file, await formatState(bytes, type));
  }
  return exists ? size : 0;
}

async function* withLineEnd(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array | string> {
  yield* body;
  yield "\n";
}

/** Reads the input and stages it; JSON and YAML are checked here, raw text is streamed. */
export async function sendState(
  lockd: Lockd,
  options: {
    readonly request: UpdateRequest;
    readonly call: LockdCall;
    readonly input: string | undefined;
    /** The text of `--data`, in place of the input. */
    readonly data?: string | undefined;
    readonly type: StateType;
  },
): Promise<UpdateResult> {
  const type = resolvedType(options.type, options.input);
  if (options.data !== undefined) {
    if (options.data.trim() === "") throw emptyInput("--data");
    const bytes = Buffer.from(options.data);
    const state = type === "raw" ? bytes : await compactInput(bytes, type, "--data");
    return lockd.update(options.request, state, options.call);
  }
  const input = commandInput(options.input);
  const body =
    type === "raw"
      ? textChunks(input.stream(), input.name)
      : await compactInput(await input.bytes(), type, input.name);
  return lockd.update(options.request, body, options.call);
}
