/** Parses mutations from the command line and applies them locally. */
import { readFile } from "node:fs/promises";
import { failure } from "../../../api/errors.ts";
import type { CasConditions, LeaseAddress, UpdateResult } from "../../../api/keys.ts";
import type { Lockd, LockdCall } from "../../../api/lockd.ts";
import { emptyInput, UsageError, unreadableFile } from "../../../api/usage-error.ts";
import { optionalArg } from "../../../cli/flags.ts";
import { commandInput, isJsonText } from "../../../cli/input/input.ts";
import { fileText } from "../../../cli/input/input-text.ts";
import { note, noteOnce, prettyJson, writeTo } from "../../../cli/output/output.ts";
import { shellLine } from "../../../cli/output/suggestions.ts";
import { compactInput } from "../../../cli/state/state-format.ts";
import { readAll } from "../../../platform/bytes/chunks.ts";
import { encodeText, encodingOf } from "../../../platform/bytes/text-encoding.ts";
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
  const input = commandInput(file);
  const text = fileText(await input.bytes(), input.name);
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
  const read = isFile ? () => fileBytes(file) : commandInput(file).bytes;
  const raw = data === undefined ? await read() : Buffer.from(data);
  // An empty or missing file starts as `{}`; empty stdin suggests that its writer failed.
  if (!isFile && raw.length === 0) throw emptyInput(name);
  const text = fileText(raw, name);
  const document = text.trim() === "" ? Buffer.from("{}") : await compactInput(raw, "json", name);
  if (document[0] !== 0x7b) throw failure("invalid_document", `${name} is not one JSON object`);
  const changed = await readAll(
    applyMutations(document, withAbsoluteFiles(mutations, process.cwd()), {
      openFile: openLocalFile,
      compact: true,
    }),
  );
  const pretty = prettyJson(Buffer.from(changed).toString("utf8"));
  if (!isFile) return await writeTo(file, pretty);
  const lines = text.includes("\r\n") ? pretty.replaceAll("\n", "\r\n") : pretty;
  await writeTo(file, encodeText(lines, encodingOf(raw)));
}

/** A file that does not exist is empty. */
async function fileBytes(file: string): Promise<Uint8Array> {
  try {
    return await readFile(file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw unreadableFile(file, error);
    if (isJsonText(file)) note("warning: -f names a new file; to change a JSON text, use -d");
    return new Uint8Array(0);
  }
}
