/** `client.acquireForUpdate`: runs a handler under a lease, and again after transient failures. */

import { LeaseLostError, LockdError, LockdTransportError } from "../../api/errors.ts";
import { closedError } from "../../api/transport-call.ts";
import { unasked } from "../../ports/clock.ts";
import { callOptions, isTransient, limitedSignal } from "../calls/call-options.ts";
import type { Call, CallOptions } from "../calls/call-types.ts";
import type { ClientBase } from "../calls/client-base.ts";
import { leftUntilAbort, withoutRestartWait } from "../calls/holder-calls.ts";
import { Snapshot } from "../calls/once-body.ts";
import { asUnknown } from "../calls/outcome.ts";
import { WorkSignal } from "../calls/work-signal.ts";
import { backoffPauseMs } from "../retry/backoff.ts";
import { CallLimit } from "../retry/call-limit.ts";
import { AttemptFailed, hintMsOf, isPassive } from "../retry/failures.ts";
import {
  giveUp,
  isExhausted,
  type RetryDecision,
  type RetryPolicy,
  retry,
  retryAfter,
} from "../retry/retry.ts";
import { acquireLease } from "./confirmed-acquire.ts";
import { type HeldLease, isOutcomeUnknown, isOwnConflict } from "./held-lease.ts";
import { includeSentMessages } from "./lease-messages.ts";
import type { AcquireRequest, StateSnapshot, UpdateContext, UpdateSession } from "./lease-types.ts";
import { releaseLease, wasCommitted } from "./release.ts";
import { type ReleaseOptions, Session } from "./session.ts";
import { StateCalls } from "./state-calls.ts";
import { runUnderLease } from "./with-lease.ts";

interface LeaseWithState {
  readonly lease: HeldLease;
  readonly state: StateSnapshot;
}

export async function acquireForUpdate<T>(
  client: ClientBase,
  request: AcquireRequest,
  handler: (context: UpdateContext) => Promise<T>,
  provided: Call<{ retryHandler?: boolean | undefined }> | undefined,
): Promise<T> {
  const { retryHandler = true, timeoutMs, ...rest } = callOptions(provided);
  // The limit of the whole call ends the handler, too.
  const limit = limitedSignal(client.options.clock, { ...rest, timeoutMs }, "acquireForUpdate");
  const call = { ...rest, signal: limit.signal };
  try {
    return await new LeaseAttempts(client, request, call).run(async ({ lease, state }, attempt) => {
      const session = client.adopt(new Session(lease, "handler"));
      const work = call.signal && new WorkSignal([call.signal, session.signal]);
      const context = new HandlerContext(session, state, attempt, work);
      try {
        return await runHandler(client, session, call.signal, async () => {
          try {
            return await session.startWork(() => handler(context));
          } finally {
            work?.end();
            await state.close();
          }
        });
      } catch (thrown) {
        const mayRerun = thrown instanceof AttemptFailed;
        const error: unknown = mayRerun ? thrown.failure : thrown;
        // A second run might apply the change twice.
        if (lease.mayHaveCommitted) throw asUnknown(error);
        if (mayRerun && lease.keeper?.wasBlocked === true) throw tooBusyError(lease, error);
        throw retryHandler ? thrown : error;
      }
    });
  } finally {
    limit.done();
  }
}

class HandlerContext extends StateCalls implements UpdateContext {
  readonly session: Session;
  readonly state: StateSnapshot;
  readonly attempt: number;
  readonly keepAlive: UpdateContext["keepAlive"];
  readonly #work: WorkSignal | undefined;

  constructor(session: Session, state: StateSnapshot, attempt: number, work?: WorkSignal) {
    super(session.lease);
    this.session = session;
    this.state = state;
    this.attempt = attempt;
    this.keepAlive = (options) => session.keepAlive(options);
    this.#work = work;
  }

  get signal(): AbortSignal {
    return (this.#work ?? this.session).signal;
  }
}

/** A session together with the state seen when its lease was granted. */
class SessionWithState extends Session implements UpdateSession {
  readonly state: StateSnapshot;

  constructor(lease: HeldLease, state: StateSnapshot) {
    super(lease, "session");
    this.state = state;
  }

  override async endLease(options?: ReleaseOptions): Promise<void> {
    // An unread state body must not hold up the release.
    await this.state.close().catch(() => {});
    await super.endLease(options);
  }
}

/** acquireForUpdate without a handler: a session that is kept alive, with its initial state. */
export async function startForUpdate(
  client: ClientBase,
  request: AcquireRequest,
  provided: Call | undefined,
): Promise<SessionWithState> {
  const attempts = new LeaseAttempts(client, request, callOptions(provided));
  const { lease, state } = await attempts.run(async (acquired) => acquired);
  const session = client.adopt(new SessionWithState(lease, state));
  session.startKeepAlive();
  return session;
}

/** The error for work that blocked the event loop until its lease expired. A retry would too. */
export function tooBusyError({ info, dirty }: HeldLease, cause: unknown): LeaseLostError {
  const message =
    `the lease of "${info.key}" ended while its work kept this process too busy to renew ` +
    "it; nothing is committed. Take a longer ttlMs, or do such work in a thread or process";
  return new LeaseLostError("lease_expired", message, { cause, staged: dirty });
}

/**
 * One run of the handler, while the lease is renewed.
 * @throws AttemptFailed if nothing was committed and another run may succeed
 */
function runHandler<T>(
  client: ClientBase,
  session: Session,
  signal: AbortSignal | undefined,
  handler: () => Promise<T>,
): Promise<T> {
  const { lease } = session;
  lease.workLeftMs = () => leftUntilAbort(signal);
  let lost: { readonly error: unknown } | undefined;
  session.startKeepAlive((error) => {
    lost = { error };
  });
  return runUnderLease(() => handler().finally(() => session.stopKeepAlive()), {
    check() {
      if (session.isGivenUp || lease.over) return;
      signal?.throwIfAborted();
      // The handler may have stopped halfway, at the signal of its closing client.
      if (client.shared.isOver && session.signal.aborted) throw closedError();
      if (lost !== undefined) throw new AttemptFailed(lost.error);
    },
    async commit() {
      if (session.isGivenUp) throw closedError();
      // The handler may have committed already, with updateAndRelease or the like.
      if (!lease.over) await commit(session, signal);
    },
    async rollBack(thrown) {
      await rollBack(session, thrown);
      if (signal?.aborted === true) return signal.reason;
      // If the handler only reacted to its aborted signal, report the lost lease instead.
      if (lost !== undefined && isCausedBy(thrown, lost.error)) return markedForRerun(lost.error);
      return lease.raisedHere(thrown) ? markedForRerun(thrown) : thrown;
    },
  });
}

/** Wraps an error after which another run may succeed, and leaves any other as it is. */
function markedForRerun(error: unknown): unknown {
  return isWorthRerun(error) ? new AttemptFailed(error) : error;
}

/** Discards staged changes. False if that failed: the lease will expire anyway. */
async function rollBack(session: Session, error: unknown): Promise<boolean> {
  const { releaseTimeoutMs: timeoutMs } = session.lease.options;
  try {
    await session.rollBackAfter(error, timeoutMs);
    return true;
  } catch {
    session.lease.abandon();
    return false;
  }
}

/**
 * Retries a rollback that reached no server while the next acquire runs, which would otherwise wait
 * for that lease to expire.
 */
async function rollBackDuring(acquiring: Promise<unknown>, lease: HeldLease): Promise<void> {
  const { clock, backoff, random, closeTimeoutMs: timeoutMs } = lease.options;
  const settled = new AbortController();
  acquiring.finally(() => settled.abort()).catch(() => {});
  const request = { ...lease.address(), rollback: true };
  const call = lease.transportOptions({ ...withoutRestartWait, timeoutMs, signal: settled.signal });
  await retry(() => lease.lockd.release(request, call), {
    clock: unasked(clock),
    signal: settled.signal,
    policy: (error, failures) =>
      isTransient(error) ? retryAfter(backoffPauseMs(backoff, failures, random)) : giveUp(error),
  });
}

/**
 * A failed commit is followed by a rollback, so that the next attempt need not wait for the lease
 * to expire. After a commit of unknown outcome, the handler runs again only if a lookup shows that
 * nothing was committed: once the lease has ended, the commit has either happened or never will.
 */
async function commit(session: Session, signal: AbortSignal | undefined): Promise<void> {
  const { lease } = session;
  const { clock, closeTimeoutMs, failureRetries, backoff, random } = lease.options;
  if (!session.isGivenUp) includeSentMessages(lease, session.hasOtherKeys);
  const isUnknown = (error: unknown): boolean => isOutcomeUnknown(error) && lease.dirty;
  // Repeats the commit, not the handler: committing twice is the same as once.
  const policy: RetryPolicy = (error, failures) => {
    const isWorthwhile = isPassive(error) || (isUnknown(error) && isTransient(error));
    const isOver = isExhausted(failures, failureRetries) || signal?.aborted === true;
    if (!isWorthwhile || isOver) return giveUp(error);
    // The first attempt has waited for a restart.
    lease.workLeftMs = () => 0;
    const hintMs = isPassive(error) ? hintMsOf(error) : undefined;
    return retryAfter(backoffPauseMs(backoff, failures, random, hintMs));
  };
  // A closing client may roll back between two attempts. Another release would then succeed.
  const attempt = () => (session.isGivenUp ? Promise.reject(closedError()) : session.release());
  try {
    await retry(attempt, { clock: unasked(clock), policy });
  } catch (error) {
    const isInDoubt = isUnknown(error);
    const hasEnded = error instanceof LeaseLostError || (await rollBack(session, error));
    const limit = new CallLimit(clock, { timeoutMs: closeTimeoutMs });
    const committed = isInDoubt && (await wasCommitted(lease, limit).catch(() => undefined));
    lease.end();
    if (committed === true) return;
    if (isInDoubt) lease.commitUnknown = committed === undefined || !hasEnded;
    throw isPassive(error) ? error : markedForRerun(error);
  }
}

function isCausedBy(thrown: unknown, reason: unknown): boolean {
  if (thrown === reason) return true;
  if (!(thrown instanceof Error)) return false;
  return thrown.name === "AbortError" || isCausedBy(thrown.cause, reason);
}

/** Failures after which a new attempt may succeed. */
function isWorthRerun(error: unknown): boolean {
  if (error instanceof LeaseLostError || isOwnConflict(error)) return true;
  return isTransient(error) && !(error instanceof LockdError && error.code === "acquire_timeout");
}

/** Whether a failure of the acquire or the first read is worth a retry. */
function isTransientStart(error: unknown): boolean {
  // The acquire has already retried failed connections.
  const acquiring = error instanceof LockdError && error.operation === "acquire";
  if (acquiring && error instanceof LockdTransportError) return error.code === "truncated";
  return isWorthRerun(error);
}

/** The attempts of one call: each acquires the lease anew, after a pause. */
class LeaseAttempts {
  readonly #client: ClientBase;
  readonly #request: AcquireRequest;
  readonly #call: CallOptions;
  #previous: HeldLease | undefined;

  constructor(client: ClientBase, request: AcquireRequest, call: CallOptions) {
    this.#client = client;
    this.#request = request;
    this.#call = call;
  }

  /** Runs `work` with a new lease. It asks for another attempt by throwing `AttemptFailed`. */
  run<T>(work: (acquired: LeaseWithState, attempt: number) => Promise<T>): Promise<T> {
    const { signal } = this.#call;
    const attempt = async (number: number): Promise<T> => {
      const acquired = await this.#acquire().catch((error: unknown) => {
        const isWorthRetry = signal?.aborted !== true && isTransientStart(error);
        throw isWorthRetry ? new AttemptFailed(error) : error;
      });
      return await work(acquired, number);
    };
    const policy: RetryPolicy = (error, failures) => this.#decide(error, failures);
    return retry(attempt, { clock: unasked(this.#client.options.clock), signal, policy });
  }

  #decide(thrown: unknown, failures: number): RetryDecision {
    if (!(thrown instanceof AttemptFailed)) return giveUp(thrown);
    const { backoff, random, failureRetries } = this.#client.options;
    const chosen = this.#request.backoff;
    const error: unknown = thrown.failure;
    if (isExhausted(failures, chosen?.failureRetries ?? failureRetries)) return giveUp(error);
    return retryAfter(backoffPauseMs({ ...backoff, ...chosen }, failures, random, hintMsOf(error)));
  }

  /** Acquire and first read, within forUpdateTimeoutMs. A failed read releases the lease. */
  async #acquire(): Promise<LeaseWithState> {
    const { clock, forUpdateTimeoutMs, closeTimeoutMs } = this.#client.options;
    const { timeoutMs = forUpdateTimeoutMs } = this.#call;
    const limit = new CallLimit(clock, { ...this.#call, timeoutMs });
    // The caller's idempotency key would bring back the lease of the attempt before.
    const request = { ...this.#request, ...(this.#previous && { idempotencyKey: undefined }) };
    const acquiring = acquireLease(this.#client, request, limit.left, true);
    if (this.#previous?.abandoned === true)
      rollBackDuring(acquiring, this.#previous).catch(() => {});
    const { lease, state } = await acquiring;
    this.#previous = lease;
    if (state !== undefined) return { lease, state: new Snapshot(state, lease.options) };
    try {
      return { lease, state: await new StateCalls(lease).get(limit.left) };
    } catch (error) {
      const call = lease.transportOptions({ ...withoutRestartWait, timeoutMs: closeTimeoutMs });
      await releaseLease(lease, call, { rollback: true }).catch(() => lease.abandon());
      throw error;
    }
  }
}
