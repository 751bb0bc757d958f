/** The options and basic services of a cluster node. Each class picks the fields that it uses. */
import { failure, LockdApiError } from "../../../../api/errors.ts";
import { errorInfo } from "../../../../api/last-error.ts";
import type { PlainOperation } from "../../../../api/operations/operation.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Random } from "../../../../ports/random.ts";
import type { Telemetry } from "../../../../ports/telemetry.ts";
import type { IslandListStore, ListedServer } from "../../ports/island-list.ts";
import type { FanOutSettings, Peers } from "../../ports/peers.ts";
import type { Ownership } from "./owned-store.ts";

/** For tests. Each is awaited; one that throws fails the step that it belongs to. */
export interface ClusterHooks {
  readonly beforeRenewRound?: ((term: number) => Promise<void>) | undefined;
}

export interface ClusterOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly peers: Peers;
  /** A valid endpoint, in any spelling. */
  readonly self: string;
  readonly join: readonly string[];
  readonly islandName?: string | undefined;
  readonly islandList?: IslandListStore | undefined;
  /** What this server's certificates are now; undefined without mTLS. */
  readonly certificates?: (() => Pick<ListedServer, "presented" | "holdsCa">) | undefined;
  /** From the server's certificate; undefined without mTLS. */
  readonly nodeId: string | undefined;
  readonly fanOut: FanOutSettings;
  /** How long a leader's lease lasts; a member's lasts three times as long. */
  readonly leaseMs: number;
  readonly hooks?: ClusterHooks | undefined;
}

export const leaderLeaseMsDefault = 15_000;
/** A call of the election may take two thirds of the lease, less 100 ms. */
export const leaderLeaseMsMin = 500;

/** `self` and `join` are normalised here. */
export interface NodeServices extends ClusterOptions {
  readonly ownership: Ownership;
  readonly ended: AbortSignal;
}

export type PeerAccess = Pick<NodeServices, "peers" | "fanOut" | "ended">;

/** One attempt at another server; `timeoutMs` defaults to that of the fan-out. */
export function callPeer<Request, Result>(
  { peers, fanOut, ended }: PeerAccess,
  to: string | { readonly endpoint: string; readonly timeoutMs: number },
  operation: PlainOperation<Request, Result>,
  request: Request,
): Promise<Result> {
  if (ended.aborted) return Promise.reject(failure("tc_unavailable", "this server has stopped"));
  const { endpoint, timeoutMs } = typeof to === "string" ? { ...fanOut, endpoint: to } : to;
  return peers.call(endpoint, operation, request, { timeoutMs, signal: ended });
}

export function reasonOf(error: unknown): string {
  if (error instanceof LockdApiError) return `status ${error.status}: ${error.code}`;
  return errorInfo(error).message;
}

export function standaloneError(): Error {
  return failure(
    "tc_unavailable",
    "this island has left its cluster for good; see `lockd tc join`",
  );
}
