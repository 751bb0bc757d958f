/**
 * What a command does when others write too: it queues for its turn if the service has turns, and
 * otherwise backs off. Either way it gives way to a writer that keeps losing.
 */
import type { EndRenewal } from "../../../../ports/shared-log.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import type { Got, TurnTimes } from "../blobs/blobs.ts";
import { stillHas } from "./failover-checks.ts";
import type { GiveWay } from "./give-way.ts";
import type { LogHandle } from "./log-handle.ts";
import { framePrefix, numberedName } from "./log-objects.ts";
import { tailFramesMax } from "./read-frames.ts";

/**
 * Each lost race for a frame adds up to this many round trips of backoff, which halves the losses.
 */
const backOffTrips = 2;
const backOffTripsMax = 8;

/** Batches that have lost every race for this long fail. */
const losingMsMax = 60_000;

/**
 * So many lost races in a row show that the store has too many commands to work without a server.
 * So do as many turns in a row that each came after `crowdedFramesMin` frames of others.
 */
const contentionLosses = 10;
const crowdedFramesMin = 4;

/** A turn costs a request more, so a writer queues only this long after it has met another. */
const queuesForMs = 1_000;

/** A writer that could not get its turn races for this long, except after so many losses. */
const racesForMs = 10_000;
const racingLossesMax = 2;

export class Contention {
  readonly giveWay: GiveWay;
  readonly #handle: LogHandle;
  #hasSeenContention = false;
  #losses = 0;
  #crowdedTurns = 0;
  /** The shortest time that an append has taken. */
  #roundTripMs = Infinity;
  /** No frame is sent before this time, so that other commands get to write. */
  #notBeforeMs = 0;
  #metOthersMs = -Infinity;
  #racesUntilMs = 0;

  constructor(handle: LogHandle) {
    this.#handle = handle;
    this.giveWay = handle.giveWay;
  }

  /** True if the next frame is to wait for its turn. */
  get queues(): boolean {
    const { clock, ports, turnSeenMs } = this.#handle.node.requests;
    if (ports.blobs.turns === undefined) return false;
    const nowMs = clock.monotonicMs();
    const metMs = Math.max(this.#metOthersMs, turnSeenMs);
    const races = nowMs < this.#racesUntilMs && this.#losses < racingLossesMax;
    return nowMs - metMs < queuesForMs && !races;
  }

  /** Awaited before a frame is prepared. Undefined if there is nothing to wait for. */
  pause(): Promise<void> | undefined {
    const { clock, ports } = this.#handle.node.requests;
    const waitMs = this.#notBeforeMs - clock.monotonicMs();
    const backsOff = waitMs > 0 && !this.giveWay.isAsking && (!this.queues || this.#losses > 1);
    return this.giveWay.pause() ?? (backsOff ? ports.pause(waitMs, this.#handle.ended) : undefined);
  }

  /** The frames that others have written before this writer's turn; undefined if it got none. */
  async takeTurn(): Promise<readonly Got[] | undefined> {
    const { position, ended: signal, node } = this.#handle;
    const { clock, ports } = node.requests;
    const { turns } = ports.blobs;
    if (turns === undefined) return undefined;
    const range = { from: position.number + 1, count: tailFramesMax, check: stillHas(position) };
    const name = numberedName(framePrefix, range.from);
    try {
      const frames = await node.requests.tail(name, { signal, attempts: 1 }, () =>
        turns.take(range, turnTimes(this.#roundTripMs), signal),
      );
      this.#crowdedTurns = frames.length > crowdedFramesMin ? this.#crowdedTurns + 1 : 0;
      if (this.#crowdedTurns === contentionLosses) node.onContention?.();
      return frames;
    } catch (error) {
      if (!(error instanceof StoreFailure) || signal.aborted) throw error;
      this.#racesUntilMs = clock.monotonicMs() + racesForMs;
      return undefined;
    }
  }

  /** A renewal that times out behind other writers shows that the store needs a server too. */
  beginRenewal(): EndRenewal {
    const end = this.giveWay.renewals.begin();
    return (isGivenUp) => {
      if (isGivenUp && this.giveWay.isRenewalDue) this.#handle.node.onContention?.();
      end(isGivenUp);
    };
  }

  /** To be called when others have written while this writer was waiting to. */
  noteOthers(): void {
    this.#hasSeenContention = true;
    this.#metOthersMs = this.#handle.node.requests.clock.monotonicMs();
  }

  /** A winner backs off too: it knows the next number first, and would otherwise keep winning. */
  noteWin(tookMs: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs, tookMs);
    if (this.#hasSeenContention) this.#backOff(1, 3);
    this.#losses = 0;
    this.#hasSeenContention = false;
    this.giveWay.noteWin(this.#handle.position.number, this.queues);
  }

  /** @throws StoreFailure if the writer has lost for too long */
  noteLoss(tookMs: number): void {
    const { label, node, position } = this.#handle;
    // A lost race takes two requests: the create, and reading the winner's frame.
    this.#roundTripMs = Math.min(this.#roundTripMs, tookMs / 2);
    this.noteOthers();
    this.#backOff(0, Math.min(backOffTrips * this.#losses, backOffTripsMax));
    this.#losses += 1;
    if (this.#losses === contentionLosses) node.onContention?.();
    this.giveWay.noteLoss(position.number, tookMs);
    if (this.giveWay.losingMs - tookMs < losingMsMax) return;
    const detail = `others were faster for ${losingMsMax / 1000} s; this store needs a server`;
    throw new StoreFailure("unavailable", `${label}: ${detail}`);
  }

  #backOff(tripsMin: number, tripsMax: number): void {
    const { clock, ports } = this.#handle.node.requests;
    const trips = tripsMin + (tripsMax - tripsMin) * ports.random.fraction();
    this.#notBeforeMs = clock.monotonicMs() + trips * this.#roundTripMs;
  }
}

/**
 * A distant writer needs longer for its turn. The gap is for writers that take no turns: it
 * lasts for their longest backoff and one more attempt.
 */
function turnTimes(roundTripMs: number): TurnTimes {
  const tripMs = Number.isFinite(roundTripMs) ? roundTripMs : 100;
  return {
    silentMsMax: Math.round(Math.min(250 + 3 * tripMs, 1_500)),
    gapMs: Math.round(Math.min(Math.max(40, 10 * tripMs), Math.max(300, 3.5 * tripMs), 600)),
  };
}
