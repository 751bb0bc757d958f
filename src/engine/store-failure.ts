/** Helpers for calling a store, which turn its failures into the errors that callers see. */
import type { ErrorCode } from "../api/error-registry.ts";
import { failure, LockdError } from "../api/errors.ts";
import type { Pacer } from "../ports/scan-scheduler.ts";
import {
  type BatchStep,
  type BodyStream,
  type NamedObject,
  type ObjectStream,
  type PageOptions,
  type Store,
  StoreFailure,
  type StoreFailureKind,
} from "../ports/store.ts";

const codeOfKind: Readonly<Record<StoreFailureKind, ErrorCode>> = {
  full: "store_full",
  too_large: "document_too_large",
  read_only: "store_read_only",
  owned: "store_owned",
  unavailable: "store_unavailable",
  failed: "store_failed",
  replaced: "store_replaced",
  corrupt: "store_corrupt",
  rekeyed: "store_unavailable",
  outdated: "store_unavailable",
  passive: "node_passive",
  closed: "store_unavailable",
};

/** The error callers see for a failed store call; other errors pass through unchanged. */
export function engineErrorOf(error: unknown): unknown {
  if (!(error instanceof StoreFailure)) return error;
  return failure(codeOfKind[error.kind], error.message, { cause: error });
}

/** The body for a caller. A store may fail in the midst of it, long after the call has returned. */
export function withEngineErrors(body: BodyStream): BodyStream {
  async function* read(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    try {
      yield* chunks;
    } catch (error) {
      throw engineErrorOf(error);
    }
  }
  const lent = () => read(body.lent?.() ?? body);
  return { [Symbol.asyncIterator]: () => read(body), lent, close: () => body.close() };
}

/** True when one stored object is damaged, or of a format that is not known: others may be fine. */
export function isDamage(error: unknown): boolean {
  if (error instanceof StoreFailure) return error.kind === "corrupt";
  return error instanceof LockdError && error.code === "store_corrupt";
}

/** For `catch`: treats a damaged object as absent. @throws any other error */
export function ignoreDamage(error: unknown): undefined {
  if (!isDamage(error)) throw error;
}

/**
 * Runs `read` and returns its value, or the reason if the object is damaged: one damaged object
 * must not hide the others in a list. @throws any other error
 */
export function unlessDamaged<Value>(
  read: () => Value,
): { readonly value: Value } | { readonly damage: string } {
  try {
    return { value: read() };
  } catch (error) {
    if (!isDamage(error)) throw error;
    return { damage: error instanceof Error ? error.message : String(error) };
  }
}

export async function callStore<T>(call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    throw engineErrorOf(error);
  }
}

/** Opens a body; undefined when it is absent, or so damaged that it is as good as lost. */
export async function openUnlessLost(
  store: Pick<Store, "getStream">,
  name: string,
): Promise<ObjectStream | undefined> {
  try {
    return await store.getStream(name);
  } catch (error) {
    if (isDamage(error)) return undefined;
    throw engineErrorOf(error);
  }
}

/**
 * Deletes records in one write batch if all of them are as they were read; false when one is not.
 */
export async function deleteUnchanged(
  store: Pick<Store, "apply">,
  records: readonly NamedObject[],
): Promise<boolean> {
  const steps = records.map(
    ({ name, tag }): BatchStep => ({ kind: "delete", name, when: { kind: "tag", tag } }),
  );
  return (await callStore(() => store.apply(steps))).kind === "applied";
}

/**
 * Records whose names begin with `prefix`, page after page in the order of their names, each as it
 * is when its page is read. With a pacer, other calls run between the pages. @throws store errors
 */
export async function* scanPages(
  store: Pick<Store, "scan">,
  prefix: string,
  { limit, after }: PageOptions,
  pacer?: Pacer,
): AsyncGenerator<readonly NamedObject[]> {
  for (let from = after; ;) {
    const { objects, more } = await callStore(() => store.scan(prefix, { limit, after: from }));
    yield objects;
    from = objects.at(-1)?.name;
    if (!more || from === undefined) return;
    if (pacer !== undefined) await pacer.restIfDue();
  }
}
