/** Applies mutations to a document in memory or to a stream. */

import { failure, LockdConfigError } from "../../../../api/errors.ts";
import { limitSize, readAll, slicesOf } from "../../../../platform/bytes/chunks.ts";
import { compactJson, JsonCompactor, JsonSyntaxError } from "../../../../platform/json/compact.ts";
import { CompiledMutations } from "./compile-mutations.ts";
import { fileString, type OpenFile } from "./file-value.ts";
import type { Mutation } from "./mutation.ts";
import { type ArrayLengths, MutationPass } from "./mutation-pass.ts";
import type { OutputPart } from "./pass-output.ts";

/** Largest document that is mutated synchronously, without yielding. */
export const synchronousBytesMax = 64 * 1024;

/** Most bytes buffered when a stream must be read twice but cannot be reopened. */
const bufferedStreamBytesMax = 64 * 1024 * 1024;

/**
 * A document as bytes, as a stream, or as a function that opens a stream and may be called twice.
 * Mutations with a numeric path segment below the top level read the document twice; a plain stream
 * is then buffered in memory, up to 64 MiB.
 */
export type DocumentSource =
  | Uint8Array
  | AsyncIterable<Uint8Array>
  | (() => AsyncIterable<Uint8Array> | Promise<AsyncIterable<Uint8Array>>);

/** Options of `applyMutations`. */
export interface ApplyOptions {
  /** Reads the files of `file:` values; without it such mutations are refused. */
  readonly openFile?: OpenFile | undefined;
  /** Set this if the document is known to be valid compact JSON, to skip validation. */
  readonly compact?: boolean | undefined;
  /** Maximum size of the result in bytes. Default: no limit. */
  readonly bytesMax?: number | undefined;
}

const noLengths: ArrayLengths = new Map();

/** Levels of nesting that a document may have. */
const depthMax = 10_000;

/** Streams the result as compact JSON, in constant memory. @throws invalid_body, document_too_large */
export async function* applyMutations(
  source: DocumentSource,
  mutations: readonly Mutation[],
  options: ApplyOptions = {},
): AsyncGenerator<Uint8Array> {
  const { openFile } = options;
  const reads = mutations.find(({ kind }) => kind === "file");
  if (reads !== undefined && openFile === undefined) {
    throw new LockdConfigError("invalid_option", "file values need a way to open files");
  }
  if (source instanceof Uint8Array && source.length <= synchronousBytesMax && reads === undefined) {
    yield applyToBytes(source, mutations, options);
    return;
  }
  const compiled = new CompiledMutations(mutations);
  const open = await reopenable(source, compiled.measures);
  const isCompact = options.compact === true;
  let lengths = noLengths;
  if (compiled.measures) {
    const measuring = new MutationPass(compiled);
    for await (const chunk of compacted(await open(), isCompact)) measuring.push(chunk);
    measuring.end();
    lengths = measuring.measured;
  }
  const pass = new MutationPass(compiled, lengths, options.bytesMax);
  for await (const chunk of compacted(await open(), isCompact)) {
    pass.push(chunk);
    yield* bytesOf(pass.take(), openFile);
  }
  pass.end();
  yield* bytesOf(pass.take(), openFile);
}

/**
 * Synchronous {@link applyMutations}, for in-memory documents and mutations without file values.
 * @throws invalid_body, document_too_large
 */
export function applyToBytes(
  document: Uint8Array,
  mutations: readonly Mutation[],
  options: Omit<ApplyOptions, "openFile"> = {},
): Uint8Array {
  const compiled = new CompiledMutations(mutations);
  const bytes =
    options.compact === true ? document : checked(() => compactJson(document, depthMax));
  let lengths = noLengths;
  if (compiled.measures) {
    const measuring = new MutationPass(compiled);
    measuring.push(bytes);
    lengths = measuring.measured;
  }
  const pass = new MutationPass(compiled, lengths, options.bytesMax);
  pass.push(bytes);
  pass.end();
  const parts = pass.take().map((part) => {
    if (part instanceof Uint8Array) return part;
    throw new LockdConfigError("invalid_option", "file values need a stream");
  });
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? only : Buffer.concat(parts);
}

/** True when the mutations may need a first pass over the document to measure its arrays. */
export function readsTwice(mutations: readonly Mutation[]): boolean {
  return new CompiledMutations(mutations).measures;
}

async function reopenable(source: DocumentSource, opensTwice: boolean) {
  if (typeof source === "function") return source;
  if (source instanceof Uint8Array) return () => slicesOf(source);
  if (!opensTwice) return () => source;
  const message = "such a large document must be given as a function that opens its stream";
  const tooLarge = () => new LockdConfigError("invalid_option", message);
  const held = await readAll(limitSize(source, bufferedStreamBytesMax, tooLarge));
  return () => slicesOf(held);
}

async function* compacted(
  source: AsyncIterable<Uint8Array>,
  isCompact: boolean,
): AsyncGenerator<Uint8Array> {
  if (isCompact) {
    yield* source;
    return;
  }
  const compactor = new JsonCompactor({ depthMax });
  for await (const chunk of source) {
    const bytes = checked(() => compactor.push(chunk));
    // The compactor reuses its own buffer, so copy that; a view of the chunk needs no copy.
    if (bytes.length > 0) yield bytes.buffer === chunk.buffer ? bytes : Buffer.from(bytes);
  }
  checked(() => compactor.end());
}

function checked<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (!(error instanceof JsonSyntaxError)) throw error;
    throw failure("invalid_body", `not one JSON value: ${error.message}`, { cause: error });
  }
}

async function* bytesOf(
  parts: readonly OutputPart[],
  openFile: OpenFile | undefined,
): AsyncGenerator<Uint8Array> {
  for (const part of parts) {
    if (part instanceof Uint8Array) yield part;
    else if (openFile !== undefined) yield* fileString(part, openFile);
  }
}
