/** Reads and writes states as JSON, with number literals preserved, or as YAML. */

import path from "node:path";
import { type BodyIn, chunksOf } from "../../api/bodies.ts";
import type { StateResult, UpdateRequest, UpdateResult } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { emptyInput, UsageError } from "../../api/usage-error.ts";
import { utf8Text } from "../../platform/bytes/buffers.ts";
import { slicesOf, wholeUpTo } from "../../platform/bytes/chunks.ts";
import { readTextChunks } from "../../platform/bytes/text-encoding.ts";
import { commandInput, fileAdvice } from "../input/input.ts";
import { limitedText } from "../input/input-text.ts";
import { jsonToYaml, tooLargeForYaml, yamlBytesMax, yamlToJson } from "../input/yaml-json.ts";
import { jsonIndenter, writeTo } from "../output/output.ts";

export const stateTypes = ["auto", "raw", "json", "yaml"] as const;
export type StateType = (typeof stateTypes)[number];

/** Resolves `auto` by the file extension, defaulting to JSON. */
function resolvedType(type: StateType, file: string | undefined): Exclude<StateType, "auto"> {
  if (type !== "auto") return type;
  const extension = file === undefined ? "" : path.extname(file).toLowerCase();
  return extension === ".yaml" || extension === ".yml" ? "yaml" : "json";
}

/** `raw` yields bytes. The other formats yield text, whose control characters output escapes. */
export async function* formatState(
  body: BodyIn,
  type: "raw" | "json" | "yaml",
): AsyncGenerator<Uint8Array | string> {
  if (type === "yaml") return yield await jsonToYaml(await yamlText(body, "the state"));
  const indent = jsonIndenter();
  // The line end goes out with the last piece, so that a small state is one write.
  let last: Uint8Array | string | undefined;
  const slices = type === "raw" ? slicesOf(body) : readTextChunks(slicesOf(body), "the state");
  for await (const slice of slices) {
    if (last !== undefined) yield last;
    last = type === "raw" ? Buffer.from(slice) : indent(utf8Text(slice));
  }
  const end = "\n";
  yield last instanceof Uint8Array ? Buffer.concat([last, Buffer.from(end)]) : (last ?? "") + end;
}

function yamlText(body: BodyIn, name: string): Promise<string> {
  return limitedText(chunksOf(body), name, yamlBytesMax, () => tooLargeForYaml(name));
}

/**
 * Converts input to compact JSON. Empty input is an error: its producer has probably failed.
 * @throws UsageError with the position of a syntax error
 */
export async function* compactInput(
  provided: BodyIn,
  type: "json" | "yaml",
  name: string,
): AsyncGenerator<Uint8Array> {
  if (type === "yaml")
    return yield Buffer.from(await yamlToJson(await yamlText(provided, name), name));
  const { JsonCompactor, JsonSyntaxError } = await import("../../platform/json/compact.ts");
  const { jsonDepthMax } = await import("../../engine/limits.ts");
  const compactor = new JsonCompactor({ depthMax: jsonDepthMax });
  // The current chunk, with the offset and the position of its beginning.
  let chunk: Uint8Array = new Uint8Array(0);
  let offset = 0;
  let position: Position = { line: 1, column: 1 };
  let isEmpty = true;
  try {
    for await (const next of readTextChunks(chunksOf(provided), name)) {
      offset += chunk.length;
      position = positionAfter(chunk, position);
      chunk = next;
      const compact = compactor.push(chunk);
      isEmpty &&= compact.length === 0;
      // The compactor reuses its buffer.
      if (compact.length > 0) yield Buffer.from(compact);
    }
    if (isEmpty) throw emptyInput(name);
    compactor.end();
  } catch (error) {
    if (!(error instanceof JsonSyntaxError)) throw error;
    const { line, column } = positionAfter(chunk.subarray(0, error.position - offset), position);
    const advice = name === "--data" ? fileAdvice(utf8Text(chunk)) : undefined;
    const problem = `${name} is not JSON: ${error.reason} (line ${line}, column ${column})`;
    throw new UsageError(advice === undefined ? problem : `${problem}; ${advice}`);
  }
}

/** Counted from 1, in characters. */
interface Position {
  readonly line: number;
  readonly column: number;
}

function positionAfter(utf8: Uint8Array, { line, column }: Position): Position {
  for (let at = 0; at < utf8.length; at += 1) {
    const byte = utf8[at] as number;
    if (byte === 0x0a) {
      line += 1;
      column = 1;
    } else if ((byte & 0xc0) !== 0x80) column += 1;
  }
  return { line, column };
}

/**
 * Writes a state in the requested format and returns its stored size.
 * @throws file_unwritable
 */
export async function printState(
  { exists, body, size }: StateResult,
  to: { readonly file: string | undefined; readonly type: StateType },
): Promise<number> {
  const pieces = formatState(body, resolvedType(to.type, to.file));
  await writeTo(to.file, exists ? pieces : "null\n");
  return exists ? size : 0;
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
  const { data, request, call } = options;
  if (data?.trim() === "") throw emptyInput("--data");
  const input = data === undefined ? commandInput(options.input) : undefined;
  const source = input?.stream() ?? Buffer.from(data ?? "");
  const name = input?.name ?? "--data";
  if (type === "raw") {
    return lockd.update(
      request,
      source instanceof Uint8Array ? source : readTextChunks(source, name),
      call,
    );
  }
  const { jsonBytesMaxDefault } = await import("../../engine/limits.ts");
  // A state in memory can be sent again. A longer one is streamed, since only the store knows
  // whether its limit was raised.
  const body = await wholeUpTo(compactInput(source, type, name), jsonBytesMaxDefault);
  return lockd.update(request, body, call);
}
