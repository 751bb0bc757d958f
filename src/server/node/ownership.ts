/**
 * Moves a server between standby and owner of its store, with a new engine for each ownership. One
 * loop polls, takes and releases the store; requests only wake that loop and wait for it. See
 * docs/decisions/0026.
 */

import { AssertionError } from "node:assert";
import { once, setMaxListeners } from "node:events";
import { normalEndpoint } from "../../api/endpoints.ts";
import { failure, LockdError } from "../../api/errors.ts";
import type { HaStatus } from "../../api/observation.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { type Clock, pause, within } from "../../ports/clock.ts";
import { type Store, StoreFailure } from "../../ports/store.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Occupied, Standby } from "../../storage/standby.ts";
import type { StoreFaults } from "../../storage/store-faults.ts";
import type { KnownOwner, OwnershipGate, Redirect } from "../gate.ts";
import type { OwnedEngine } from "./context.ts";
import type { HaOptions } from "./options.ts";

const pollIntervalMs = 1_000;

/** The shortest regular interval, used when the owner's lease is about to expire. */
const pollNearExpiryMs = 200;

/** Minimum time between two polls, however many requests arrive. */
const pollGapMs = 25;

/** How long a request waits for a poll before it gets `node_passive` or is forwarded. */
const pollWaitMs = 2_000;

const sys = "server.lifecycle.core";

export interface OwnershipDependencies<Served> {
  readonly standby: Standby;
  readonly faults: StoreFaults;
  readonly ha: HaOptions;
  /** This server's name in its claim, the entry that makes it the owner of a shared log. */
  readonly node: string;
  readonly version: string;
  /** Fingerprints of this server's CAs; none without TLS. */
  readonly cas: () => readonly string[];
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly openEngine: (store: Store) => Promise<Served>;
  readonly onChange: (isActive: boolean) => void;
  readonly onBug: () => void;
}

/**
 * The server is in one of these states:
 *
 * - Standby: `#served` is unset, and `#hasStore` is false. The loop polls the store, and notes in
 *   `#occupancy` and `#owner` who has it. A request is forwarded, or waits for the next poll.
 * - Opening: a poll has taken the store (`#hasStore`), and the engine is opening. If that fails,
 *   the store is released, and the server is a standby again.
 * - Owner: `#served` is the engine. The loop waits until the ownership of a shared log ends, or the
 *   server stops. Only a stop ends the ownership of a local store.
 * - Resigning: the ownership has ended. `#served` is unset, and the old engine is closing. The
 *   server is then a standby, and polls at once.
 * - Stopped: `#stopped` is set, which can happen in every state and is final. Calls that were
 *   already admitted use `#finishing` until `quiet` resolves, and then the store is released.
 *
 * These always hold:
 *
 * - There is at most one engine. The loop closes the old one before it polls again.
 * - `#served` is never set after `stop`: an engine that finishes opening then is closed unused.
 * - `#served` is unset before its engine drains, so no request is admitted to a closing engine.
 * - `#nextPoll` is replaced before a poll begins, so a request waits for a poll that is newer than
 *   itself, unless this server becomes the owner first or `pollWaitMs` passes.
 */
export class Ownership<Served extends OwnedEngine> implements OwnershipGate {
  readonly #deps: OwnershipDependencies<Served>;
  readonly #stopping = new AbortController();
  readonly #faults: StoreFaults;
  #endpoints: readonly string[] = [];
  #listener: string | undefined;
  #isListenerClosed = false;
  #served: Served | undefined;
  #finishing: Served | undefined;
  /** Who had the store at the last poll, or why that poll failed. */
  #occupancy: Occupied = { detail: "this server is starting" };
  #owner: (KnownOwner & { replace(): void }) | undefined;
  #hasStore = false;
  #changes = 0;
  /** Resolves when the next poll, which has not begun yet, is complete. */
  #nextPoll = Promise.withResolvers<void>();
  #wake = new AbortController();
  #running: Promise<void> | undefined;
  #stopped: Promise<void> | undefined;
  #lastFailure: string | undefined;

  constructor(deps: OwnershipDependencies<Served>) {
    this.#deps = deps;
    this.#faults = deps.faults;
  }

  /** Undefined while this server is a standby. */
  get served(): Served | undefined {
    return this.#served;
  }

  /** The engine for calls that were admitted. @throws node_passive */
  owned(): Served {
    const served = this.#served ?? this.#finishing;
    if (served === undefined) throw this.#refusal();
    return served;
  }

  /**
   * Call before the server listens. A local store is taken now. A shared log is only read: its
   * claim names the server's address, and a server that cannot listen must not displace its
   * predecessor.
   * @throws if this server could never use the store
   */
  async prepare(): Promise<void> {
    const { standby, ha } = this.#deps;
    if (standby.place.kind !== "log") await this.#take();
    if (this.#served === undefined) await standby.check(ha.leaseMs);
  }

  /** Call once the server listens. @throws if the first claim fails, as without write access */
  async start(endpoints: readonly string[], listener: string | undefined): Promise<void> {
    this.#endpoints = endpoints;
    this.#listener = listener;
    const claim = this.#served === undefined ? this.#take() : Promise.resolve();
    // The claim may expire while the engine opens, or this process may be paused for so long that
    // it has to read the log anew. This server is a standby then, and tries again at its next poll.
    const first = claim.catch((error: unknown) => {
      const reason = error instanceof LockdError ? error.cause : error;
      const kind = reason instanceof StoreFailure ? reason.kind : undefined;
      const isLost = kind === "passive" || kind === "outdated";
      if (!isLost && !this.isOwnershipLoss(error)) throw error;
      this.#handleFailure(error);
    });
    this.#running = first.then(
      () => this.#run(),
      () => {},
    );
    await first;
    this.#adviseSelf();
  }

  /**
   * Call before the listener closes. A successor can then bind the address and take a shared log at
   * once, so each further request on an open connection must prove the ownership with a frame.
   */
  giveUpListener(): void {
    this.#isListenerClosed = true;
  }

  admit(renews = false): Promise<Redirect | undefined> | undefined {
    const served = this.#served;
    if (served === undefined) {
      const forwards = this.#deps.ha.mode === "concurrent" && this.#owner !== undefined;
      return forwards ? Promise.resolve(this.#redirect()) : this.poll();
    }
    const needsFrame = renews || this.#isListenerClosed;
    return (needsFrame ? served.log?.renew() : served.log?.catchUp())?.then(
      () => undefined,
      (error: unknown) => {
        if (this.#served !== served) return this.poll();
        return { refusal: passiveError(reasonOf(error)) };
      },
    );
  }

  async poll(): Promise<Redirect | undefined> {
    if (this.#served === undefined) {
      this.#wake.abort();
      await within(this.#deps.clock, pollWaitMs, this.#nextPoll.promise);
    }
    return this.#served === undefined ? this.#redirect() : undefined;
  }

  isOwnershipLoss(error: unknown): boolean {
    if (!(error instanceof LockdError)) return false;
    if (error.code === "node_passive") return true;
    const isClosed = error.cause instanceof StoreFailure && error.cause.kind === "closed";
    return isClosed && !error.outcomeUnknown && this.#served === undefined;
  }

  space(): ReturnType<StoreFaults["space"]> {
    return this.#faults.space();
  }

  status(): HaStatus {
    const { standby, ha, node } = this.#deps;
    const log = standby.status();
    const active = this.#served !== undefined;
    return {
      mode: ha.mode,
      active,
      node,
      owner: active ? node : log?.owner?.node,
      ownerEndpoints: active ? this.#endpoints : (log?.owner?.endpoints ?? []),
      ownedUntilUnixMs: log?.ownedUntilMs,
      frame: log?.frame,
      checkpoint: log?.checkpoint,
      behindMs: log && (active ? 0 : log.behindMs),
      version: this.#deps.version,
      changes: this.#changes,
      storeFault: this.#faults.current(),
    };
  }

  /**
   * Called when the owner of a local store stops; true if a standby waits. This then replaces the
   * drain: waiters and new acquires get `node_passive`, and held leases remain valid. The store is
   * released only after the listeners have closed, because the successor binds the same socket.
   */
  yieldToStandby(): boolean {
    if (this.#served === undefined || this.#deps.standby.hasSuccessor?.() !== true) return false;
    this.#served.engine.beginDrain(0, () => passiveError("a standby is taking over"));
    return true;
  }

  /**
   * Admits no more requests, ends all waits, and releases the store once `quiet` has resolved.
   * Refused requests get their response only then, so that the server they try next finds the store
   * free.
   */
  stop(quiet: () => Promise<void> = async () => {}): Promise<void> {
    this.#stopped ??= this.#stop(quiet);
    return this.#stopped;
  }

  async #stop(quiet: () => Promise<void>): Promise<void> {
    const served = this.#served;
    this.#occupancy = { detail: "this server is shutting down" };
    this.#setKnownOwner(undefined);
    if (served !== undefined) {
      this.#resign(served);
      this.#finishing = served;
      await quiet();
      this.#finishing = undefined;
    }
    this.#stopping.abort();
    this.#wake.abort();
    if (!this.#hasStore) this.#deps.standby.interrupt();
    const closed = new AbortController();
    try {
      await this.#running;
      void this.#respondOnRelease(closed.signal);
      await served?.close();
    } finally {
      closed.abort();
      this.#nextPoll.resolve();
      await this.#deps.standby.close();
    }
  }

  /** Responds as soon as the log is released, without waiting for the checkpoint that follows. */
  async #respondOnRelease(closed: AbortSignal): Promise<void> {
    const { standby, clock } = this.#deps;
    if (standby.writer === undefined) return;
    while (!closed.aborted && standby.status()?.owner?.writer === standby.writer) {
      await pause(clock, pollGapMs, closed);
    }
    this.#nextPoll.resolve();
  }

  async #run(): Promise<void> {
    const { clock } = this.#deps;
    const { signal: stopping } = this.#stopping;
    while (!stopping.aborted) {
      if (this.#served !== undefined) await this.#serve(this.#served);
      else {
        await pause(clock, pollGapMs, stopping);
        const { freeInMs = pollIntervalMs } = this.#occupancy;
        const delayMs = Math.min(pollIntervalMs, Math.max(pollNearExpiryMs, freeInMs));
        await pause(clock, delayMs - pollGapMs, this.#wake.signal);
      }
      if (this.#stopped !== undefined) return;
      const awaitedPoll = this.#nextPoll;
      this.#nextPoll = Promise.withResolvers();
      this.#wake = new AbortController();
      await this.#take().catch((error: unknown) => this.#handleFailure(error));
      awaitedPoll.resolve();
    }
  }

  /** Resolves when the ownership ends. */
  async #serve(served: Served): Promise<void> {
    this.#wakeRequests();
    const ended = served.log?.ended;
    const over = AbortSignal.any([this.#stopping.signal, ...(ended ? [ended] : [])]);
    if (!over.aborted) await once(over, "abort");
    if (this.#served !== served) return;
    const detail = reasonOf(ended?.reason);
    this.#deps.telemetry.warn(sys, "ha.lease.renew_failed", { error: detail });
    this.#occupancy = { detail };
    this.#resign(served);
    await served.close().catch((error: unknown) => this.#handleFailure(error));
    this.#hasStore = false;
  }

  async #take(): Promise<void> {
    const { standby, ha, node, cas, openEngine } = this.#deps;
    const claim = { node, endpoints: this.#endpoints, leaseMs: ha.leaseMs, cas: cas() };
    const taken = await standby.take({ ...claim, listener: this.#listener });
    this.#lastFailure = undefined;
    if (!("store" in taken)) return this.#recordOccupancy(taken);
    this.#hasStore = true;
    try {
      const served = await openEngine(this.#faults.watch(taken.store));
      if (this.#stopped === undefined) this.#served = served;
      else return await served.close();
    } catch (error) {
      this.#faults.unwatch();
      await taken.store.close();
      this.#hasStore = false;
      throw error;
    }
    this.#faults.succeeded("poll");
    this.#setKnownOwner(undefined);
    this.#notifyChange();
  }

  #recordOccupancy(occupancy: Occupied): void {
    if (this.#stopped !== undefined) return;
    this.#faults.succeeded("poll");
    const isNew = occupancy.detail !== this.#occupancy.detail;
    const { node, cas, telemetry } = this.#deps;
    if (occupancy.owner?.node === node && occupancy.owner.writer !== this.#owner?.writer) {
      const advice = "another server runs with the same --self; give each server its own";
      telemetry.error(sys, "ha.self.duplicate", { self: node, advice });
    }
    const mismatch = isNew ? caMismatch(cas(), occupancy.cas) : undefined;
    if (mismatch !== undefined) telemetry.warn(sys, "ha.ca.mismatch", mismatch);
    this.#occupancy = occupancy;
    this.#setKnownOwner(occupancy.owner);
    if (isNew) this.#logState();
  }

  /** The owner may be this server's dead predecessor. That is a warning only where it is likely. */
  #adviseSelf(): void {
    const { ha, telemetry } = this.#deps;
    const { owner } = this.#occupancy;
    const endpoint = owner?.endpoints[0];
    if (ha.self !== undefined || endpoint === undefined) return;
    const isLikely = ha.mode === "single" || endpoint === this.#endpoints[0];
    telemetry[isLikely ? "warn" : "info"](sys, "ha.self.missing", {
      owner: owner?.node,
      effect: "if the owner is an earlier run of this server, its claim must expire first",
      advice: "give each server its own --self URL, so that it takes over at once after a crash",
    });
  }

  #setKnownOwner(owner: Occupied["owner"]): void {
    if (owner?.writer === this.#owner?.writer) return;
    this.#owner?.replace();
    const replaced = new AbortController();
    // Each forwarded request adds a listener.
    setMaxListeners(0, replaced.signal);
    this.#owner = owner && { ...owner, replaced: replaced.signal, replace: () => replaced.abort() };
  }

  #resign(served: Served): void {
    this.#served = undefined;
    this.#faults.unwatch();
    served.engine.beginDrain(0, () => this.#refusal());
    this.#notifyChange();
  }

  #notifyChange(): void {
    this.#changes += 1;
    this.#logState();
    this.#deps.onChange(this.#served !== undefined);
  }

  #logState(): void {
    const { active, owner, ownedUntilUnixMs: untilMs } = this.status();
    this.#deps.telemetry.info(sys, "node.state.changed", {
      active,
      owner,
      expires_at_unix: untilMs && Math.floor(untilMs / 1000),
      detail: active ? undefined : this.#occupancy.detail,
    });
  }

  /** The store may work again at the next poll, so only a bug stops the server. */
  #handleFailure(error: unknown): void {
    const { telemetry, onBug } = this.#deps;
    if (error instanceof AssertionError) {
      telemetry.error(sys, "ha.lease.claim_failed", { error: error.stack });
      onBug();
    } else if (this.#stopped === undefined) {
      const detail = reasonOf(error);
      this.#occupancy = { detail };
      if (detail !== this.#lastFailure)
        telemetry.warn(sys, "ha.lease.claim_failed", { error: detail });
      this.#lastFailure = detail;
      this.#faults.failed("poll", error);
    }
  }

  #wakeRequests(): void {
    this.#nextPoll.resolve();
    this.#nextPoll = Promise.withResolvers();
  }

  #redirect(): Redirect {
    const owner = this.#deps.ha.mode === "concurrent" ? this.#owner : undefined;
    return { refusal: this.#refusal(), owner };
  }

  #refusal(): LockdError {
    const { detail, freeInMs, node = "" } = this.#occupancy;
    const log = this.#stopped === undefined ? this.#deps.standby.status() : undefined;
    const lag = log && `; this standby read up to frame ${log.frame} ${log.behindMs} ms ago`;
    // The owner's endpoint shows other islands that this is a standby, not a starting island.
    const owner = node === this.#deps.node ? undefined : normalEndpoint(node);
    return passiveError(`${detail}${lag ?? ""}`, freeInMs, owner);
  }
}

function passiveError(detail: string, freeInMs = 0, leaderEndpoint?: string): LockdError {
  const retryAfterMs = Math.max(1_000, freeInMs);
  return failure("node_passive", detail, { retryAfterMs, leaderEndpoint });
}

/**
 * The fields of a warning if the owner's clients could not use this standby. The standby still
 * starts: this is how a leaked CA is replaced, and the owner may have reloaded its bundle since its
 * claim.
 */
function caMismatch(own: readonly string[], owners: readonly string[] | undefined) {
  if (owners === undefined || own.length + owners.length === 0) return undefined;
  if (own.some((ca) => owners.includes(ca))) return undefined;
  const fix =
    owners.length === 0
      ? "start this server with --disable-mtls"
      : "give this server a --bundle from the owner's CA (lockd auth new server)";
  return {
    ca: own.join() || "no TLS",
    owner_ca: owners.join() || "no TLS",
    effect: "the owner's clients will fail once this server takes over",
    advice: `unless you are changing the CA, ${fix}`,
  };
}
