/** The settings and basic services of the consensus code. Each class picks the fields it uses. */
import type { AcceptorReport, Voter } from "../../../../api/islands.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Random } from "../../../../ports/random.ts";
import type { LogFields } from "../../../../ports/telemetry.ts";
import type { IslandOptions } from "../../ports/peers.ts";
import type { Acceptor } from "./acceptor.ts";
import type { AcceptorState } from "./acceptor-state.ts";

export interface IslandServices extends IslandOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly backendHash: string;
  readonly retentionMs: number;
  readonly acceptor: Acceptor;
  /** Aborted when the engine closes. */
  readonly ended: AbortSignal;
  /** This store's acceptor state, as last written. */
  acceptorState(): AcceptorState;
  /** For the metrics: a voter has responded after so many milliseconds. */
  observeVote(voter: Voter, ms: number): void;
  log(level: "debug" | "info" | "warn" | "error", event: string, fields: LogFields): void;
}

/** An island's response to a poll, and the endpoint that sent it. */
export interface PolledIsland extends AcceptorReport {
  readonly backendHash: string;
  readonly endpoint: string;
}
