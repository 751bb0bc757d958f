/** Parses mutations from the command line and applies them locally. */
import { existsSync } from "node:fs";
import { chunksOf } from "../../../api/bodies.ts";
import { failure } from "../../../api/errors.ts";
import type { CasConditions, LeaseAddress, UpdateResult } from "../../../api/keys.ts";
import type { Lockd, LockdCall } from "../../../api/lockd.ts";
import { emptyInput, UsageError } from "../../../api/usage-error.ts";
import { optionalArg } from "../../../cli/flags.ts";
import { commandInput, isJsonText } from "../../../cli/input/input.ts";
import { limitedText } from "../../../cli/input/input-text.ts";
import { note, noteOnce, writeTo } from "../../../cli/output/output.ts";
import { shellLine } from "../../../cli/output/suggestions.ts";
import { compactInput, formatState } from "../../../cli/state/state-format.ts";
import { utf8Text } from "../../../platform/bytes/buffers.ts";
import { markOf, readTextChunks } from "../../../platform/bytes/text-encoding.ts";
import { spoolBody } from "../../../platform/files/body-spool.ts";
import {
  type MutationInput,
  mutateLocal,
  mutationInput,
  openLocalFile,
  withAbsoluteFiles,
} from "../client/mutate-local.ts";
import { applyMutations } from "../lql/mutation/apply-mutations.ts";
import type { Mutation } from "../lql/mutation/mutation.ts";

export const mutationArgs = { mutation: optionalArg("LQL expression, several allowed") };

/** Detects a key given in place of a mutation, which always has an operator. */
const keyLike = /^[\w.-]+(\/[\w.-]+)*$/;

/** The arguments, and what `--data` and `--file` hold. @throws LqlSyntaxError, UsageError */
export async function readMutations(
  words: readonly string[],
  { data = "", file }: { readonly data?: string | undefined; readonly file?: string | undefined },
  files: "refuse" | "allow",
): Promise<MutationInput> {
  if (file === undefined) return mutationWords([...words, data], files, ", or -f - for stdin");
  const { name, stream } = commandInput(file);
  const { jsonBytesMaxDefault } = await import("../../../engine/limits.ts");
  const detail = `${name} has more than 100 MiB of mutations; split them, or use lockd update`;
  const text = await limitedText(stream(), name, jsonBytesMaxDefault, () => new UsageError(detail));
  // Lines that end in CR alone would all become the value of the first mutation.
  const lines = text.includes("\n") ? text : text.replaceAll("\r", "\n");
  return mutationWords([...words, data, lines], files);
}

/** Each word may hold several expressions. @throws LqlSyntaxError, UsageError */
export function mutationWords(
  words: readonly string[],
  files: "refuse" | "allow",
  advice = "",
): MutationInput {
  const provided = words.filter((word) => word.trim() !== "");
  if (provided.length === 0) {
    throw new UsageError(`no mutation given; write for example '/count++'${advice}`);
  }
  const [first = ""] = provided;
  if (keyLike.test(first)) {
    const hint =
      "a key is named with -k, the file of lockd edit with -f; " +
      "lockd update replaces a whole state";
    throw new UsageError(`"${first}" is not a mutation such as '/count++'; ${hint}`);
  }
  if (/^\s*\{\s*"/.test(first) && isJsonText(first)) {
    const whole = `lockd update -d ${shellLine([first]) ?? "TEXT"}`;
    throw new UsageError(
      `JSON is not a mutation such as '/count++'; replace a state with ${whole}`,
    );
  }
  const inputs = provided.map((word) => mutationInput(word, files));
  return {
    expressions: inputs.flatMap(({ expressions }) => expressions),
    mutations: inputs.flatMap(({ mutations }) => mutations),
    mistakes: new Map(inputs.flatMap(({ mistakes }) => [...mistakes])),
  };
}

/** For mutations that were applied: a refusal has its own advice. */
export function noteMistakes({ mistakes }: MutationInput): void {
  for (const warning of mistakes.values()) noteOnce(warning, true);
}

/**
 * Gets, mutates and updates a state, streamed through this process. File paths are relative to the
 * working directory. With `fetchedCas`, conditions default to the version and etag that were read.
 */
export async function changeLocal(
  lockd: Lockd,
  options: {
    readonly lease: LeaseAddress;
    readonly mutations: readonly Mutation[];
    readonly cas: CasConditions;
    readonly fetchedCas: boolean;
  },
  call: LockdCall,
): Promise<UpdateResult> {
  const { lease, cas, fetchedCas } = options;
  const local = {
    lease,
    mutations: withAbsoluteFiles(options.mutations, process.cwd()),
    openFile: openLocalFile,
    conditions: ({ version, etag }: { readonly version: number; readonly etag: string }) => ({
      ifVersion: cas.ifVersion ?? (fetchedCas ? version || undefined : undefined),
      ifStateEtag: cas.ifStateEtag ?? (fetchedCas ? etag || undefined : undefined),
    }),
  };
  return await mutateLocal(lockd, local, call);
}

/**
 * Applies mutations to a file, or to stdin with the result on stdout; the file is replaced whole,
 * in its own encoding and with its own line ends.
 * @throws UsageError, invalid_document for anything but one JSON object, invalid_body
 */
export async function editDocument(
  file: string | undefined,
  mutations: readonly Mutation[],
  data?: string,
): Promise<void> {
  const isFile = file !== undefined && file !== "-";
  if (file !== undefined && data !== undefined) {
    throw new UsageError("give only one of --data and --file");
  }
  const name = isFile ? file : data === undefined ? "stdin" : "--data";
  const isMissing = isFile && !existsSync(file);
  if (isMissing && isJsonText(file))
    note("warning: -f names a new file; to change a JSON text, use -d");
  const isRead = data === undefined && !isMissing;
  const source = isRead ? commandInput(file).stream() : chunksOf(Buffer.from(data ?? ""));
  const form: TextForm = { head: Buffer.alloc(0), lineEnd: "\n" };
  const document = await spoolBody(objectIn(source, name, form), documentBytesInMemory);
  // An empty or missing file starts as `{}`; empty stdin suggests that its writer failed.
  if (!isFile && form.head.length === 0) throw emptyInput(name);
  const result = applyMutations(
    () => chunksOf(document.body),
    withAbsoluteFiles(mutations, process.cwd()),
    {
      openFile: openLocalFile,
      compact: true,
    },
  );
  // Nothing is printed before the last mutation has succeeded.
  const changed = await spoolBody(result, documentBytesInMemory).finally(document.dispose);
  const pretty = formatState(changed.body, "json");
  await writeTo(file, isFile ? inForm(pretty, form) : pretty).finally(changed.dispose);
}

/** `edit` keeps a longer document in a temporary file. */
const documentBytesInMemory = 32 * 1024 * 1024;

/** How a file is written. Its first bytes show the encoding. */
interface TextForm {
  head: Buffer;
  lineEnd: string;
}

/** Yields the compact JSON of an object, or `{}` for a blank text, and fills in `form`. */
async function* objectIn(source: AsyncIterable<Uint8Array>, name: string, form: TextForm) {
  let first: string | undefined;
  async function* bytes(): AsyncGenerator<Uint8Array> {
    for await (const chunk of source) {
      if (form.head.length < 3) form.head = Buffer.concat([form.head, chunk]);
      yield chunk;
    }
  }
  async function* text(): AsyncGenerator<Uint8Array> {
    for await (const chunk of readTextChunks(bytes(), name)) {
      const piece = utf8Text(chunk);
      if (piece.includes("\r\n") || piece.endsWith("\r")) form.lineEnd = "\r\n";
      first ??= piece.trimStart()[0];
      yield chunk;
    }
    if (first === undefined) yield Buffer.from("{}");
  }
  yield* compactInput(text(), "json", name);
  if ((first ?? "{") !== "{") throw failure("invalid_document", `${name} is not one JSON object`);
}

async function* inForm(pieces: AsyncIterable<Uint8Array | string>, { head, lineEnd }: TextForm) {
  const encoding = markOf(head);
  let mark = encoding === undefined ? "" : "\ufeff";
  for await (const piece of pieces) {
    const text = mark + String(piece).replaceAll("\n", lineEnd);
    const bytes = Buffer.from(text, encoding === "utf-16be" ? "utf-16le" : encoding);
    yield encoding === "utf-16be" ? bytes.swap16() : bytes;
    mark = "";
  }
}
