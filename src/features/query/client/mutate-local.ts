/**
 * Applies mutations in the client instead of the server, so that values can come from local files.
 */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { homedir } from "node:os";
import { isAbsolute, join, resolve } from "node:path";
import { LockdConfigError } from "../../../api/errors.ts";
import type { Lockd, LockdCall, StateResult, UpdateResult } from "../../../api/lockd.ts";
import type { LocalMutation, MutationTarget, Mutator } from "../../../client/calls/mutator.ts";
import { spoolBody } from "../../../platform/files/body-spool.ts";
import { likelyMistakes, type Mistakes } from "../lql/likely-mistakes.ts";
import {
  applyMutations,
  type DocumentSource,
  readsTwice,
} from "../lql/mutation/apply-mutations.ts";
import type { OpenFile } from "../lql/mutation/file-value.ts";
import { splitExpressions } from "../lql/mutation/lql-text.ts";
import type { Mutation } from "../lql/mutation/mutation.ts";
import { parseAsWritten } from "../lql/mutation/parse-mutations.ts";

/** What `mutate` and `mutateLocal` of the library's sessions use. */
export const lqlMutator: Mutator = {
  expressions: (lql) => mutationInput(lql, "refuse"),
  local(lql, { baseDir, openFile }) {
    const { mutations: parsed, mistakes } = mutationInput(lql, "allow");
    const mutations = openFile === undefined ? withAbsoluteFiles(parsed, baseDir) : parsed;
    const mutate: LocalMutation = (lockd, target, call) =>
      mutateLocal(lockd, { ...target, mutations, openFile: openFile ?? openLocalFile }, call);
    return { mutate, mistakes };
  },
};

export interface MutateLocal extends MutationTarget {
  readonly mutations: readonly Mutation[];
  readonly openFile: OpenFile;
}

/** Streams the state through the mutations, and stages the result. */
export async function mutateLocal(
  lockd: Lockd,
  { lease, mutations, openFile, conditions, queryHidden }: MutateLocal,
  call: LockdCall,
): Promise<UpdateResult> {
  const fetched = await lockd.get(lease, call);
  const document = await openDocument(fetched, mutations);
  try {
    const request = { ...lease, ...conditions(fetched), queryHidden };
    const body = applyMutations(document.source, mutations, { openFile });
    return await lockd.update(request, body, call);
  } finally {
    await document.dispose();
  }
}

async function openDocument(
  { exists, body }: StateResult,
  mutations: readonly Mutation[],
): Promise<{ readonly source: DocumentSource; dispose(): Promise<void> }> {
  const dispose = () => Promise.resolve();
  if (!exists) return { source: Buffer.from("{}"), dispose };
  if (body instanceof Uint8Array) return { source: body, dispose };
  if (!readsTwice(mutations)) return { source: body, dispose: () => body.close() };
  // Spool rather than fetch twice: the state may change between two reads.
  const spooled = await spoolBody(body).finally(() => body.close());
  const { body: source } = spooled;
  return { ...spooled, source: source instanceof Uint8Array ? source : () => source };
}

/** Parsed mutations, so that syntax errors are found before anything is sent. */
export interface MutationInput {
  /** One expression per element, as the protocol requires. */
  readonly expressions: readonly string[];
  readonly mutations: readonly Mutation[];
  readonly mistakes: Mistakes;
}

/**
 * Parses one text with several expressions, or an array with one in each element.
 * @throws LqlSyntaxError, LockdConfigError when there is no expression
 */
export function mutationInput(
  lql: string | readonly string[],
  files: "refuse" | "allow",
): MutationInput {
  const written = parseAsWritten(lql, { now: new Date(), files });
  const { mutations } = written;
  if (mutations.length === 0) {
    throw new LockdConfigError("invalid_option", 'no mutation given; write for example "/count++"');
  }
  const expressions =
    typeof lql === "string"
      ? splitExpressions({ text: lql, at: 0 }).map(({ text }) => text)
      : lql.map((text) => text.trim()).filter((text) => text !== "");
  return { expressions, mutations, mistakes: likelyMistakes(written) };
}

/**
 * The mutations with the files of their values as absolute paths: `~` is the home directory,
 * relative paths start at `baseDir`.
 * @throws LockdConfigError for a relative path without a base directory
 */
export function withAbsoluteFiles(
  mutations: readonly Mutation[],
  baseDir: string | undefined,
): Mutation[] {
  return mutations.map((mutation) =>
    mutation.kind === "file"
      ? { ...mutation, file: absolutePath(mutation.file, baseDir) }
      : mutation,
  );
}

function absolutePath(file: string, baseDir: string | undefined): string {
  if (file === "~") return homedir();
  if (file.startsWith("~/")) return join(homedir(), file.slice(2));
  if (isAbsolute(file)) return file;
  if (baseDir !== undefined) return resolve(baseDir, file);
  throw new LockdConfigError(
    "invalid_option",
    `the relative path ${file} needs a baseDir; or write an absolute one`,
  );
}

/** Reads a file of this machine. @throws LockdConfigError while it is read */
export const openLocalFile: OpenFile = async function* (file) {
  try {
    let isEmpty = true;
    for await (const chunk of createReadStream(file) as AsyncIterable<Uint8Array>) {
      isEmpty &&= chunk.length === 0;
      yield chunk;
    }
    // An empty pipe means that its writer failed; an empty regular file is valid.
    if (isEmpty && (await stat(file)).isFIFO()) throw new Error("nothing came out of the pipe");
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new LockdConfigError("invalid_option", `${file} cannot be read: ${reason}`, { cause });
  }
};
