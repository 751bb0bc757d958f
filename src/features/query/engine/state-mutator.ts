/**
 * Mutations of a state by LQL expressions.
 *
 * A mutation reads the holder's view, computes the new document and stages it, as if in one step.
 * Another write under the same lease may arrive while the document is streaming. So the transition
 * that stages the result checks that the holder's view is still the one that was read; if not, the
 * mutation starts over.
 */

import { parseQueryHidden } from "../../../api/decimals.ts";
import { failure, type LockdApiError, LqlSyntaxError } from "../../../api/errors.ts";
import type * as api from "../../../api/lockd.ts";
import { normalizeNamespace } from "../../../api/names.ts";
import {
  checkCas,
  type KeyNames,
  keyOf,
  requireKeyText,
  requireLeaseId,
  requireToken,
  requireTxnId,
} from "../../../engine/keys/checked-requests.ts";
import { type KeyRecord, recordName, type StoredState } from "../../../engine/keys/key-record.ts";
import {
  claimError,
  cleanedIfExpired,
  type HolderView,
  holderView,
  type LeaseClaim,
  txnError,
} from "../../../engine/keys/leases/lease-rules.ts";
import { storeBody } from "../../../engine/keys/state/body-intake.ts";
import { type StagedState, stageState } from "../../../engine/keys/state/stage.ts";
import {
  objectOf,
  responseOf,
  type StateWriter,
  type WriteDependencies,
} from "../../../engine/keys/state/write-state.ts";
import { type KeyDecision, keep, refuse } from "../../../engine/keys/transition.ts";
import { callStore } from "../../../engine/store-failure.ts";
import { KeyedMutex } from "../../../platform/bytes/keyed-mutex.ts";
import type { Mutation } from "../lql/mutation/mutation.ts";
import type * as lql from "./lql.ts";

interface Dependencies extends WriteDependencies {
  readonly writer: Pick<StateWriter, "stage">;
  readonly lql: () => Promise<typeof lql>;
}

/** Attempts at a mutation whose state keeps changing while it is computed. */
export const mutateAttemptsMax = 16;

const emptyObject = Buffer.from("{}");

/** The object of a state is missing: it was replaced meanwhile, or the store lost it. */
class MissingObject extends Error {
  override readonly name = "BytesGone";
}

export class StateMutator {
  readonly #deps: Dependencies;
  /** Serialises the mutations of each key: run concurrently, most would have to be redone. */
  readonly #mutex = new KeyedMutex();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** @throws invalid_mutations, invalid_body, document_too_large, lease and CAS errors */
  async mutate(request: api.MutateRequest, call: api.LockdCall): Promise<api.MutateResult> {
    const { clock, jsonBytesMax, keys } = this.#deps;
    if (request.mutations.reduce((sum, { length }) => sum + length, 0) > jsonBytesMax) {
      const detail = `the mutations are longer than json-max (${jsonBytesMax} bytes)`;
      throw failure("document_too_large", detail);
    }
    const { parseMutations } = await this.#deps.lql();
    const names = keys.lookup.plain(request) ?? (await keys.lookup.read(request));
    const checked = checkMutate(request, names, (expressions) => {
      try {
        return parseMutations(expressions, { now: new Date(clock.wallMs()), files: "refuse" });
      } catch (error) {
        if (!(error instanceof LqlSyntaxError)) throw error;
        throw failure("invalid_mutations", error.message, { cause: error });
      }
    });
    const name = recordName(checked.claim.namespace, checked.claim.key);
    return this.#mutex.run(name, () => {
      call.signal?.throwIfAborted();
      return this.#mutateLocked(checked, call);
    });
  }

  async #mutateLocked(checked: CheckedMutate, call: api.LockdCall): Promise<api.MutateResult> {
    const { claim } = checked;
    const name = `${claim.namespace}/${claim.key}`;
    let gone: string | undefined;
    for (let attempt = 0; attempt < mutateAttemptsMax; attempt += 1) {
      const seen = await this.#holderView(claim);
      if (gone !== undefined && gone === objectOf(seen.state)) {
        const code = seen.stagedState ? "staged_state_missing" : "store_corrupt";
        throw failure(code, `the bytes of ${name} are gone`);
      }
      gone = undefined;
      try {
        const staged = await this.#attempt(checked, seen, call);
        if (staged !== undefined) return mutateResponseOf(claim, seen, staged);
      } catch (error) {
        if (!(error instanceof MissingObject)) throw error;
        gone = objectOf(seen.state);
      }
    }
    const detail = `${name} changed ${mutateAttemptsMax} times while it was being mutated`;
    throw failure("cas_mismatch", detail);
  }

  /** Undefined when the state changed meanwhile; then nothing is left behind. */
  async #attempt(
    checked: CheckedMutate,
    seen: HolderView,
    call: api.LockdCall,
  ): Promise<StagedState | undefined> {
    const { claim } = checked;
    const state = await this.#mutatedState(checked, seen, call);
    const changed = failure("cas_mismatch", `${claim.namespace}/${claim.key} changed meanwhile`);
    const stage = { ...checked, state, seen, changed };
    try {
      return await this.#deps.writer.stage(stage, call, (record, nowMs) =>
        stageOn(record, stage, nowMs),
      );
    } catch (error) {
      if (error === changed) return undefined;
      throw error;
    }
  }

  /** Applies the mutations and stores the result like the body of an update. */
  async #mutatedState(
    { claim, mutations }: CheckedMutate,
    { state }: HolderView,
    { signal }: api.LockdCall,
  ): Promise<StoredState> {
    const { jsonBytesMax } = this.#deps;
    if (state !== undefined && state.size > jsonBytesMax) {
      const detail = `the document is larger than json-max (${jsonBytesMax} bytes)`;
      throw failure("document_too_large", detail);
    }
    const { applyMutations, applyToBytes, synchronousBytesMax } = await this.#deps.lql();
    const whole = await this.#inMemory(state, synchronousBytesMax);
    // Stored states are compact, and mutations keep them so.
    const limits = { compact: true, bytesMax: jsonBytesMax };
    if (whole !== undefined) {
      const body = applyToBytes(whole, mutations, limits);
      return storeBody(this.#deps, claim, body, { isMutation: true });
    }
    const body = applyMutations(() => this.#open(state, signal), mutations, limits);
    return storeBody(this.#deps, claim, body, { isMutation: true, signal });
  }

  /** The bytes of a small state; undefined for one that is better streamed. */
  async #inMemory(state: StoredState | undefined, bytesMax: number) {
    if (state === undefined) return emptyObject;
    if (state.location.kind === "inline") return state.location.bytes;
    if (state.size > bytesMax) return undefined;
    const chunks: Uint8Array[] = [];
    for await (const chunk of this.#open(state, undefined)) chunks.push(chunk);
    return Buffer.concat(chunks);
  }

  async *#open(
    state: StoredState | undefined,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Uint8Array> {
    const { location } = state ?? {};
    if (location?.kind !== "object") throw new MissingObject("only objects are streamed");
    const opened = await callStore(() => this.#deps.store.getStream(location.name, signal));
    if (opened === undefined) throw new MissingObject(location.name);
    try {
      for await (const chunk of readAhead(opened.body)) {
        signal?.throwIfAborted();
        yield chunk;
      }
    } finally {
      await opened.body.close();
    }
  }

  /** Validates the lease and returns the holder's view; clears an expired lease. */
  #holderView(claim: LeaseClaim): Promise<HolderView> {
    const name = recordName(claim.namespace, claim.key);
    return this.#deps.keys.inspect(name, (record, nowMs) => {
      const error = leaseError(record, claim, nowMs);
      if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
      return keep(holderView(record));
    });
  }
}

type CheckedMutate = ReturnType<typeof checkMutate>;
type Parse = (expressions: readonly string[]) => readonly Mutation[];

/** Everything that is checked before the lease. */
function checkMutate(request: api.MutateRequest, names: KeyNames, parse: Parse) {
  const text = requireKeyText(request);
  if (request.mutations.every((expression) => expression.trim() === "")) {
    throw failure("invalid_body", `${text}: no mutations given; send for example "/count++"`);
  }
  const namespace = normalizeNamespace(request.namespace, names.defaultNamespace);
  const leaseId = requireLeaseId(request);
  const txnId = requireTxnId(request);
  const fencingToken = requireToken(request);
  const cas = checkCas(request);
  const queryHidden = parseQueryHidden(request.queryHidden);
  const mutations = parse(request.mutations);
  const key = keyOf(text, names);
  const claim = { namespace, key, leaseId, txnId, fencingToken };
  return { claim, cas, mutations, queryHidden, release: request.release === "commit" };
}

/** Reads the next chunk while the one before is changed and written. */
async function* readAhead(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const chunks = source[Symbol.asyncIterator]();
  let next = chunks.next();
  try {
    for (;;) {
      const { done, value } = await next;
      if (done === true) return;
      next = chunks.next();
      // The error surfaces at the next await; this only prevents an unhandled rejection.
      next.catch(() => {});
      yield value;
    }
  } finally {
    await chunks.return?.().catch(() => {});
  }
}

function leaseError(record: KeyRecord, claim: LeaseClaim, nowMs: number) {
  return claimError(record, claim, nowMs) ?? txnError(record, claim);
}

interface StageOnRequest extends CheckedMutate {
  readonly state: StoredState;
  readonly seen: HolderView;
  /** The error to refuse with if the holder's view has changed. */
  readonly changed: LockdApiError;
}

/**
 * Stages the new state if the holder's view is still the one it was computed from. Pure. A changed
 * view is a refusal rather than a result: after an attempt of unknown outcome the change may be our
 * own, and starting over would apply the mutation twice.
 */
function stageOn(
  record: KeyRecord,
  request: StageOnRequest,
  nowMs: number,
): KeyDecision<StagedState> {
  const held = leaseError(record, request.claim, nowMs) === undefined;
  if (held && !isSameView(holderView(record), request.seen)) return refuse(request.changed);
  return stageState(record, request, nowMs);
}

function isSameView(one: HolderView, other: HolderView): boolean {
  return one.etag === other.etag && one.version === other.version && one.removed === other.removed;
}

function mutateResponseOf(
  claim: LeaseClaim,
  seen: HolderView,
  staged: StagedState,
): api.MutateResult {
  return {
    ...responseOf(claim, staged),
    counters: {
      candidatesSeen: 1,
      candidatesWritten: 1,
      bytesRead: seen.state?.size ?? emptyObject.length,
      bytesWritten: staged.bytes,
      bytesCaptured: 0,
      spillCount: 0,
      spillBytes: 0,
    },
  };
}
