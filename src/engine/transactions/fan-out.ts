/** Tells an outcome to the participants on other islands, and waits until they have followed. */
import { failure, LockdApiError, type LockdError } from "../../api/errors.ts";
import { txnCalls } from "../../api/operations/transactions.ts";
import type { Island } from "../consensus/island.ts";
import { pause } from "../ports/clock.ts";
import { type FanOutSettings, fanOutDelayMs } from "../ports/peers.ts";
import type { TxnParts } from "./txn-parts.ts";
import type { DecidedRecord, Participant } from "./txn-record.ts";

type Told = Pick<DecidedRecord, "txnId" | "state" | "expiresAtUnix" | "tcTerm" | "shared">;

interface Missed {
  readonly endpoint: string;
  readonly reason: string;
  /** The metric's label. */
  readonly kind: "no_endpoint" | "conflict" | "error";
}

/** The longest that telling one endpoint takes. */
export function fanOutMsMax(settings: FanOutSettings): number {
  const pauses = Array.from({ length: settings.attempts }, (_, round) =>
    fanOutDelayMs(settings, round),
  );
  return pauses.reduce((sum, ms) => sum + ms + settings.timeoutMs, 0);
}

/** Never rejects. A local transaction is told to nobody: no votes stand behind its outcome. */
export async function fanOut(
  parts: TxnParts,
  told: Told,
  foreign: readonly Participant[],
): Promise<{ readonly done: readonly Participant[]; readonly error: LockdError | undefined }> {
  if (foreign.length === 0) return { done: [], error: undefined };
  const { meter, options } = parts;
  const { txnId, state } = told;
  const island = told.shared === true ? parts.island() : undefined;
  await island?.parts.beforeFanOut?.(txnId);
  const startedMs = options.clock.monotonicMs();
  const done: Participant[] = [];
  const reasons: string[] = [];
  const groups = [...Map.groupBy(foreign, ({ backendHash }) => backendHash)];
  const tellGroup = async ([hash, group]: (typeof groups)[number]): Promise<void> => {
    const missed = island ? await tell(parts, island, told, group) : [nowhere];
    if (missed.length === 0) done.push(...group);
    const level = meter.isNewlyMissed(txnId, hash, missed.length > 0) ? "warn" : "debug";
    for (const { endpoint, reason, kind } of missed) {
      meter.count("txn.fanout.failed", [state, hash, kind]);
      const fields = { txn_id: txnId, state, backend_hash: hash, endpoint, error: reason };
      meter.log(level, "txn.coordinator.fanout.failed", fields);
      reasons.push(`${endpoint} (backend ${hash}): ${reason}`);
    }
  };
  await Promise.all(groups.map(tellGroup));
  const result = reasons.length === 0 ? "success" : "error";
  meter.observe("txn.fanout.duration_ms", [state, result], options.clock.monotonicMs() - startedMs);
  if (reasons.length === 0) return { done, error: undefined };
  const detail =
    `transaction ${txnId} is ${state === "commit" ? "committed" : "rolled back"}, but not yet ` +
    `everywhere: txn fanout failed: ${reasons.sort().join("; ")}`;
  return { done, error: failure("txn_fanout_failed", detail) };
}

const nowhere: Missed = {
  endpoint: "<none>",
  reason: "no RM endpoints registered for backend hash",
  kind: "no_endpoint",
};

/** One success is enough; otherwise, how each endpoint failed last. */
async function tell(
  { meter }: TxnParts,
  island: Island,
  { txnId, state, expiresAtUnix, tcTerm }: Told,
  participants: readonly Participant[],
): Promise<readonly Missed[]> {
  const { peers, node, fanOut: settings, clock, ended, standing } = island.parts;
  const hash = participants[0]?.backendHash ?? "";
  const endpoints = new Set(island.directory.endpointsOf(hash));
  if (endpoints.size === 0) return [nowhere];
  const clusterId = standing().config?.clusterId;
  const request = { txnId, participants, expiresAtUnix, targetBackendHash: hash, clusterId };
  const call = { timeoutMs: settings.timeoutMs, signal: ended };
  const missed = new Map<string, Missed>();
  for (
    let round = 0;
    round < settings.attempts && endpoints.size > 0 && !ended.aborted;
    round += 1
  ) {
    if (round > 0) await pause(clock, fanOutDelayMs(settings, round - 1), ended);
    for (const endpoint of endpoints) {
      meter.count("txn.fanout.attempts", [state, hash]);
      try {
        const term = node.liveLeader()?.term ?? tcTerm;
        await peers.call(endpoint, txnCalls[state], { ...request, tcTerm: term }, call);
        return [];
      } catch (error) {
        const { code = "", status } = error instanceof LockdApiError ? error : {};
        const reason = status === undefined ? String(error) : `status ${status}: ${code}`;
        if (code === "txn_conflict") {
          meter.count("txn.heuristic");
          meter.log("error", "txn.heuristic", {
            txn_id: txnId,
            state,
            backend_hash: hash,
            endpoint,
          });
          return [{ endpoint, reason, kind: "conflict" }];
        }
        missed.set(endpoint, { endpoint, reason, kind: "error" });
        if (code === "txn_backend_mismatch")
          for (const set of [endpoints, missed]) set.delete(endpoint);
      }
    }
  }
  if (missed.size > 0) return [...missed.values()];
  return [{ ...nowhere, reason: "no matching RM endpoint for backend hash" }];
}
