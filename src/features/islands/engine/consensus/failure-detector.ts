/**
 * Finds out which servers do not respond, much sooner than an election does. Its verdict only
 * chooses who proposes and who is waited for, so a wrong one cannot change an outcome.
 *
 * A server is probed only while transactions depend on it: an idle cluster sends no probes.
 */
import { islandCalls } from "../../../../api/operations/islands.ts";
import { pause, within } from "../../../../ports/clock.ts";
import type { IslandServices } from "./dependencies.ts";

/** Milliseconds between a probe's response and the next probe. */
const probeIntervalMs = 300;

/** Milliseconds beyond its usual round trip after which a probe counts as failed. */
const probeTimeoutMs = 500;

/** Milliseconds after its last use for which a server is probed. */
const monitorMs = 30_000;

/** A call may take this many milliseconds and round trips, as a contested decision does. */
const callLimit = { ms: 1_000, roundTrips: 5 };

/** Milliseconds for which a server is suspected that responds to probes, but not to a call. */
const overdueSuspicionMs = 5_000;

/** Milliseconds between checks of an open call. */
const checkIntervalMs = 100;

interface Peer {
  usedAtMs: number;
  isSilent: boolean;
  suspectedUntilMs: number;
  /** The lesser of the last two, so that a probe which has waited out a freeze does not count. */
  roundTripMs: number;
  lastRoundTripMs: number;
}

type Dependencies = Pick<IslandServices, "clock" | "peers" | "fanOut" | "ended" | "log">;

export class FailureDetector {
  readonly #deps: Dependencies;
  readonly #onChange: (endpoint: string) => void;
  readonly #peers = new Map<string, Peer>();

  /** `onChange` is called when a server falls silent, and when it responds again. */
  constructor(deps: Dependencies, onChange: (endpoint: string) => void) {
    this.#deps = deps;
    this.#onChange = onChange;
  }

  /** Has the server probed for the next while. */
  monitor(endpoint: string): void {
    this.#use(endpoint);
  }

  /** True if the server's last probe or call has got no response. */
  isSilent(endpoint: string): boolean {
    return this.#peers.get(endpoint)?.isSilent === true;
  }

  /** True if the server is silent, or has not responded to a call in the last few seconds. */
  isSuspected(endpoint: string): boolean {
    const { suspectedUntilMs = -Infinity } = this.#peers.get(endpoint) ?? {};
    return this.isSilent(endpoint) || this.#deps.clock.monotonicMs() < suspectedUntilMs;
  }

  /** For a call that has failed without a response. The next successful probe clears this. */
  reportSilent(endpoint: string): void {
    this.#setSilent(endpoint, this.#use(endpoint), true);
  }

  /**
   * The result of a call to the server. Undefined once the server is silent or the call is overdue;
   * the call itself goes on. `verdict` may overrule the time limit either way.
   */
  async waitFor<Result>(
    endpoint: string,
    call: Promise<Result>,
    verdict?: (waitedMs: number) => Promise<"wait" | "give up" | undefined>,
  ): Promise<Result | undefined> {
    const { clock } = this.#deps;
    const startedAtMs = clock.monotonicMs();
    let isSettled = false;
    const settled = Promise.allSettled([call]).then(() => (isSettled = true));
    for (;;) {
      const peer = this.#use(endpoint);
      await within(clock, checkIntervalMs, settled);
      const waitedMs = clock.monotonicMs() - startedAtMs;
      const choice = isSettled ? undefined : await verdict?.(waitedMs);
      if (isSettled) return call;
      if (peer.isSilent || choice === "give up") return undefined;
      const isOverdue = waitedMs >= callLimit.ms + callLimit.roundTrips * peer.roundTripMs;
      if (choice === "wait" || !isOverdue) continue;
      peer.suspectedUntilMs = clock.monotonicMs() + overdueSuspicionMs;
      return undefined;
    }
  }

  #use(endpoint: string): Peer {
    const known = this.#peers.get(endpoint);
    const peer = known ?? {
      usedAtMs: 0,
      isSilent: false,
      suspectedUntilMs: -Infinity,
      roundTripMs: 0,
      lastRoundTripMs: 0,
    };
    peer.usedAtMs = this.#deps.clock.monotonicMs();
    if (known !== undefined) return peer;
    this.#peers.set(endpoint, peer);
    void this.#probeWhileUsed(endpoint, peer);
    return peer;
  }

  /** One probe is open at a time, so that none pile up in front of a frozen server. */
  async #probeWhileUsed(endpoint: string, peer: Peer): Promise<void> {
    const { clock, peers, fanOut, ended } = this.#deps;
    while (!ended.aborted && clock.monotonicMs() - peer.usedAtMs <= monitorMs) {
      const sentAtMs = clock.monotonicMs();
      const setSilent = (isSilent: boolean): void => this.#setSilent(endpoint, peer, isSilent);
      const timer = clock.schedule(probeTimeoutMs + peer.roundTripMs, () => setSilent(true));
      try {
        // A standby refuses this call, and so counts as silent.
        const call = { timeoutMs: fanOut.timeoutMs, signal: ended };
        await peers.call(endpoint, islandCalls.standing, {}, call);
        const roundTripMs = clock.monotonicMs() - sentAtMs;
        peer.roundTripMs = Math.min(roundTripMs, peer.lastRoundTripMs);
        peer.lastRoundTripMs = roundTripMs;
        setSilent(false);
      } catch {
        setSilent(true);
      }
      timer.cancel();
      await pause(clock, probeIntervalMs, ended);
    }
    this.#peers.delete(endpoint);
  }

  #setSilent(endpoint: string, peer: Peer, isSilent: boolean): void {
    if (peer.isSilent === isSilent || this.#deps.ended.aborted) return;
    peer.isSilent = isSilent;
    this.#deps.log("info", isSilent ? "tc.peer.suspected" : "tc.peer.recovered", { endpoint });
    this.#onChange(endpoint);
  }
}
