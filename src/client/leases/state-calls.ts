import assert from "node:assert";
import { LockdConfigError, StateNotFoundError } from "../../api/errors.ts";
import type {
  BodyIn,
  CasConditions,
  DescribeResult,
  StateResult,
  UpdateResult as Updated,
  UpdateRequest,
} from "../../api/lockd.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { toUtf8 } from "../../platform/bytes/text-encoding.ts";
import { checkCalls } from "../arguments/checked-calls.ts";
import { copyOfBody } from "../arguments/copies.ts";
import { jsonBody, oneShotBody, replayableBody } from "../calls/body-input.ts";
import { callOptions } from "../calls/call-options.ts";
import type { BodyInput, Call } from "../calls/call-types.ts";
import { warnOfMistakes } from "../calls/client-options.ts";
import type { Mutator } from "../calls/mutator.ts";
import { Snapshot } from "../calls/once-body.ts";
import { asUnknown, isUnsent, mayHaveTakenEffect, unknownIfAborted } from "../calls/outcome.ts";
import { dateOf, withoutEmpty } from "../calls/results.ts";
import { call, callParameter, type Signatures } from "../calls/signatures.ts";
import { type HeldLease, isOwnConflict } from "./held-lease.ts";
import { afterRelease } from "./lease-messages.ts";
import type {
  CasOptions,
  KeyDescription,
  MutateLocalOptions,
  MutateOptions,
  StateAccess,
  StateSnapshot,
  UpdateOptions,
  UpdateResult,
} from "./lease-types.ts";

const casOptions = { ifEtag: "text", ifVersion: "decimal", ...call } as const;
const change = { ...casOptions, queryHidden: "flag" } as const;
const update = [
  "options?",
  { ...change, expectedSha256: "text", expectedBytes: "decimal" },
] as const;
const local = { ...change, baseDir: "text", openFile: "function", useFetchedCas: "flag" } as const;
const updateParameters = [["body", "body"], update] as const;
const saveParameters = [["value", "any"], update] as const;

const stateSignatures = {
  get: [callParameter],
  getBytes: [callParameter],
  load: [callParameter],
  loadOr: [["fallback", "any"], callParameter],
  update: updateParameters,
  updateBytes: updateParameters,
  updateStream: updateParameters,
  updateAndRelease: updateParameters,
  save: saveParameters,
  saveAndRelease: saveParameters,
  mutate: [
    ["lql", "texts"],
    ["options?", change],
  ],
  mutateLocal: [
    ["lql", "texts"],
    ["options?", local],
  ],
  updateMetadata: [
    ["metadata", { queryHidden: "flag" }],
    ["options?", casOptions],
  ],
  remove: [["options?", casOptions]],
} as const satisfies Signatures<StateAccess>;

/** Reads and changes the state under a lease. Changes are conditional on the last seen state. */
export class StateCalls implements StateAccess {
  readonly lease: HeldLease;

  static {
    checkCalls(StateCalls.prototype, stateSignatures);
  }

  constructor(lease: HeldLease) {
    this.lease = lease;
  }

  get(options?: Call): Promise<StateSnapshot> {
    const { lease } = this;
    return lease.whileOpen("get", async () => {
      const call = lease.transportOptions(options);
      const granted = call.signal?.aborted === true ? undefined : lease.takeGrantedState();
      const state = granted ?? (await lease.lockd.get(lease.address(), call));
      lease.sawToken(state.fencingToken);
      if (state.exists) lease.sawState(state);
      return new Snapshot(lease.watchBody(state), lease.options);
    });
  }

  async getBytes(options?: Call): Promise<Uint8Array | null> {
    const state = await this.get(options);
    return state.exists ? await state.bytes() : null;
  }

  async load<T = unknown>(options?: Call): Promise<T> {
    return await documentOf<T>(await this.get(options), this.lease.info.key);
  }

  async loadOr<T>(fallback: T, options?: Call): Promise<T> {
    const state = await this.get(options);
    return state.exists ? await state.json<T>() : fallback;
  }

  async update(body: BodyInput, options?: Call<UpdateOptions>): Promise<UpdateResult> {
    return await withReplayableBody(body, options, (replayable) => this.#send(replayable, options));
  }

  updateBytes(body: BodyIn, options?: Call<UpdateOptions>): Promise<UpdateResult> {
    return this.#send(copyOfBody(body), options);
  }

  #send(body: BodyIn, options: Call<UpdateOptions> | undefined): Promise<UpdateResult> {
    const { lease } = this;
    return lease.change("update", options, async () => {
      const request = this.#request(options);
      const call = lease.transportOptions(options);
      try {
        return recordStaged(lease, await lease.lockd.update(request, body, call));
      } catch (error) {
        const own = isOwnConflict(error) && (await this.#recoverLostUpdate(request, body, call));
        if (!own) throw error;
        return recordStaged(lease, own);
      }
    });
  }

  /**
   * Finds out whether a retried update conflicts with its own first attempt, whose response was
   * lost. If the staged state is exactly these bytes, returns what that response would have been.
   */
  async #recoverLostUpdate(request: UpdateRequest, body: BodyIn, call: TransportCall) {
    const { lease } = this;
    const { ifVersion, ifStateEtag, queryHidden } = request;
    // If the caller set its own conditions, the first attempt may have failed on them too.
    const wasMet = ifVersion === lease.version && ifStateEtag === (lease.etag || undefined);
    if (!wasMet || queryHidden !== undefined || !(body instanceof Uint8Array)) return undefined;
    const state = await lease.lockd.get(lease.address(), call).catch(() => undefined);
    if (state === undefined) return undefined;
    if (!(state.body instanceof Uint8Array)) await state.body.close();
    const etag = process.getBuiltinModule("node:crypto").hash("sha256", body);
    if (state.etag !== etag) return undefined;
    const recovered = { newVersion: state.version, newStateEtag: etag, bytes: state.size };
    return { ...recovered, metadata: {}, fencingToken: lease.fencingToken, released: false };
  }

  async updateStream(body: BodyInput, options?: Call<UpdateOptions>): Promise<UpdateResult> {
    return await this.#send(await oneShotBody(body), options);
  }

  save(value: unknown, options?: Call<UpdateOptions>): Promise<UpdateResult> {
    return this.#send(this.#jsonOf(value), options);
  }

  async updateAndRelease(body: BodyInput, options?: Call<UpdateOptions>): Promise<UpdateResult> {
    return await withReplayableBody(body, options, (replayable) =>
      this.#sendAndRelease(replayable, options),
    );
  }

  saveAndRelease(value: unknown, options?: Call<UpdateOptions>): Promise<UpdateResult> {
    return this.#sendAndRelease(this.#jsonOf(value), options);
  }

  #jsonOf(value: unknown): Uint8Array {
    const { options, info } = this.lease;
    return jsonBody(value, { options, namespace: info.namespace });
  }

  async mutate(
    lql: string | readonly string[],
    options?: Call<MutateOptions>,
  ): Promise<UpdateResult> {
    const { lease } = this;
    const { expressions: mutations, mistakes } = mutatorOf(lease).expressions(lql);
    return await lease.change("mutate", options, async () => {
      const { queryHidden, ...cas } = callOptions(options);
      const request = { ...lease.address(), ...conditions(cas, lease), mutations, queryHidden };
      const staged = recordStaged(
        lease,
        await lease.lockd.mutate(request, lease.transportOptions(options)),
      );
      warnOfMistakes(lease.options, mistakes);
      return staged;
    });
  }

  async mutateLocal(
    lql: string | readonly string[],
    options?: Call<MutateLocalOptions>,
  ): Promise<UpdateResult> {
    const { lease } = this;
    const { baseDir, openFile, useFetchedCas = true, queryHidden, ...cas } = callOptions(options);
    const { mutate, mistakes } = mutatorOf(lease).local(lql, { baseDir, openFile });
    return await lease.change("mutate", options, async () => {
      const target = {
        lease: lease.address(),
        queryHidden,
        conditions: (fetched: StateResult) => {
          lease.sawToken(fetched.fencingToken);
          if (fetched.exists) lease.sawState(fetched);
          return conditions(cas, useFetchedCas ? fetched : {});
        },
      };
      const staged = recordStaged(
        lease,
        await mutate(lease.lockd, target, lease.transportOptions(options)),
      );
      warnOfMistakes(lease.options, mistakes);
      return staged;
    });
  }

  updateMetadata(
    metadata: { queryHidden: boolean },
    options?: Call<{ ifVersion?: number | null | undefined }>,
  ): Promise<{ version: number; queryHidden?: boolean }> {
    const { lease } = this;
    return lease.change("metadata", options, async () => {
      if (typeof metadata.queryHidden !== "boolean") {
        throw new LockdConfigError("invalid_option", "set queryHidden to true or false");
      }
      const { ifVersion } = conditions(callOptions(options), lease);
      const request = { ...lease.address(), ...metadata, ifVersion };
      const result = await lease.lockd.updateMetadata(request, lease.transportOptions(options));
      lease.sawToken(result.fencingToken);
      lease.dirty = true;
      lease.confirmedChanges += 1;
      lease.version = result.version;
      return { version: result.version, ...result.metadata };
    });
  }

  remove(options?: Call<CasOptions>): Promise<{ removed: boolean; newVersion?: number }> {
    const { lease } = this;
    return lease.change("remove", options, async () => {
      const request = { ...lease.address(), ...conditions(callOptions(options), lease) };
      const result = await lease.lockd.remove(request, lease.transportOptions(options));
      const { removed, newVersion } = result;
      lease.sawToken(result.fencingToken);
      const removedState = { version: newVersion > 0 ? newVersion : lease.version, etag: "" };
      if (removed) lease.stagedState(removedState);
      else lease.sawState(removedState);
      return { removed, ...(newVersion > 0 ? { newVersion } : {}) };
    });
  }

  /**
   * Updates and commits in one call. That is safe to retry, because the engine remembers a key's
   * last commit.
   */
  #sendAndRelease(body: BodyIn, options: Call<UpdateOptions> | undefined): Promise<UpdateResult> {
    const { lease } = this;
    const commit = async (call: TransportCall): Promise<UpdateResult> => {
      const request = this.#request(options, "commit");
      try {
        const response = recordStaged(lease, await lease.lockd.update(request, body, call));
        lease.end();
        lease.isCommitted = true;
        const checked = afterRelease(lease);
        if (checked !== undefined) await checked;
        return response;
      } catch (error) {
        const isCutShort = call.signal?.aborted === true && !isUnsent(call.sending);
        lease.commitUnknown ||= mayHaveTakenEffect(error) || isCutShort;
        lease.dirty ||= lease.commitUnknown;
        throw lease.commitUnknown ? asUnknown(error) : error;
      }
    };
    const committing = unknownIfAborted(lease.transportOptions(options), (call) => {
      // An earlier commit that had no response keeps the outcome open.
      const own = (): TransportCall =>
        lease.commitUnknown ? lease.transportOptions(options) : call;
      return lease.change("update", options, () => commit(own()));
    });
    // The upload may be long, so renewals go on during it. After a failure they stop.
    lease.committing = committing.catch(() => lease.over || lease.keeper?.letEnd());
    return committing;
  }

  #request(given: Call<UpdateOptions> | undefined, release?: "commit"): UpdateRequest {
    const options = callOptions(given);
    const { expectedSha256, expectedBytes, queryHidden } = options;
    const { ifVersion, ifStateEtag } = conditions(options, this.lease);
    const { namespace, key, leaseId, txnId, fencingToken } = this.lease.address();
    return {
      namespace,
      key,
      leaseId,
      txnId,
      fencingToken,
      ifVersion,
      ifStateEtag,
      expectedSha256,
      expectedBytes,
      expectedChanges: release && (this.lease.confirmedChanges || undefined),
      queryHidden,
      release,
    };
  }
}

/** @throws StateNotFoundError when there is no state */
export async function documentOf<T>(state: StateSnapshot, key: string): Promise<T> {
  if (state.exists) return await state.json<T>();
  const message = `"${key}" has no state; save one first or use loadOr`;
  throw new StateNotFoundError("state_not_found", message, { operation: "load" });
}

function mutatorOf({ options: { mutator } }: HeldLease): Mutator {
  assert(mutator !== undefined, "the lease of a session belongs to a client with a mutator");
  return mutator;
}

async function withReplayableBody<T>(
  body: BodyInput,
  options: Call<UpdateOptions> | undefined,
  send: (replayable: BodyIn) => Promise<T>,
): Promise<T> {
  const replayable = await replayableBody(body);
  try {
    // An expected size or hash describes the caller's bytes, so those must not be converted.
    const { expectedBytes, expectedSha256 } = callOptions(options);
    const isAnnounced = expectedBytes !== undefined || expectedSha256 !== undefined;
    const bytes = replayable.body;
    return await send(
      bytes instanceof Uint8Array && !isAnnounced ? toUtf8(bytes, "the state") : bytes,
    );
  } finally {
    await replayable.dispose();
  }
}

/** Explicit conditions win over the known version and etag; null means no condition. */
function conditions(
  { ifVersion, ifEtag }: CasOptions,
  { version, etag }: { readonly version?: number; readonly etag?: string },
): CasConditions {
  return {
    ifVersion: ifVersion === undefined ? version || undefined : (ifVersion ?? undefined),
    ifStateEtag: ifEtag === undefined ? etag || undefined : (ifEtag ?? undefined),
  };
}

function recordStaged(lease: HeldLease, result: Updated): UpdateResult {
  const { newVersion, newStateEtag, bytes, metadata } = result;
  lease.sawToken(result.fencingToken);
  lease.stagedState({ version: newVersion, etag: newStateEtag });
  return { newVersion, newStateEtag, bytes, ...metadata };
}

export function keyDescription(result: DescribeResult): KeyDescription {
  const { namespace, key, version, owner, leaseId, expiresAtUnix, updatedAtUnix } = result;
  return {
    namespace,
    key,
    version,
    stateEtag: result.stateEtag ?? "",
    ...withoutEmpty({ owner, leaseId, decider: result.decider }),
    ...withoutEmpty({ expiresAt: dateOf(expiresAtUnix), updatedAt: dateOf(updatedAtUnix) }),
    ...result.metadata,
    raw: withoutEmpty({ expiresAtUnix, updatedAtUnix }),
  };
}
