/** Sends an outcome to the participants on other islands, and waits until they have applied it. */

import { LockdApiError } from "../../../../api/errors.ts";
import { txnCalls } from "../../../../api/operations/transactions.ts";
import { toSeconds } from "../../../../engine/time/seconds.ts";
import type {
  FanOutOutcome,
  FanOutResult,
} from "../../../../engine/transactions/apply/outcome-applier.ts";
import type { TxnServices } from "../../../../engine/transactions/dependencies.ts";
import type { Trigger } from "../../../../engine/transactions/txn-meter.ts";
import { notEverywhere, type Participant } from "../../../../engine/transactions/txn-record.ts";
import { pause, within } from "../../../../ports/clock.ts";
import { type FanOutSettings, fanOutDelayMs } from "../../ports/peers.ts";
import type { Island } from "../consensus/island.ts";

/** What it takes to reach the other islands. */
type ClusterAccess = Pick<Island, "options" | "directory" | "detector" | "config" | "ended">;

interface Dependencies extends Pick<TxnServices, "clock" | "meter"> {
  /** Undefined except in a server with `--self`. */
  readonly island: () => ClusterAccess | undefined;
}

interface SendFailure {
  readonly endpoint: string;
  readonly reason: string;
  /** The metric's label. */
  readonly kind: "no_endpoint" | "conflict" | "error";
}

const noEndpoint: SendFailure = {
  endpoint: "<none>",
  reason: "no RM endpoints registered for backend hash",
  kind: "no_endpoint",
};

/** Failures that are remembered so as to warn only once; any more are warned of at each attempt. */
const reportedFailuresMax = 100_000;

/** Milliseconds for which a client waits for an island that is known to be silent. */
const silentWaitMs = 500;

/** The longest that all attempts at one endpoint take. */
export function fanOutMsMax(settings: FanOutSettings): number {
  const pauses = Array.from({ length: settings.attempts }, (_, round) =>
    fanOutDelayMs(settings, round),
  );
  return pauses.reduce((sum, ms) => sum + ms + settings.timeoutMs, 0);
}

export class FanOut {
  readonly #deps: Dependencies;
  /** Pairs of transaction id and backend hash whose last attempt failed. */
  readonly #reported = new Set<string>();
  /** The attempts that may have outlasted their client, by what they send. */
  readonly #sending = new Map<string, Promise<readonly SendFailure[]>>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /**
   * Never rejects. The outcome of a local transaction is not sent, because no votes back it: its
   * participants on other islands count as unreachable.
   */
  async send(
    outcome: FanOutOutcome,
    remote: readonly Participant[],
    trigger: Trigger,
  ): Promise<FanOutResult> {
    if (remote.length === 0) return { done: [], error: undefined };
    const { meter, clock } = this.#deps;
    const { txnId, state } = outcome;
    const island = outcome.shared === true ? this.#deps.island() : undefined;
    await island?.options.beforeFanOut?.(txnId);
    const startedMs = clock.monotonicMs();
    const done: Participant[] = [];
    const reasons: string[] = [];
    const groups = [...Map.groupBy(remote, ({ backendHash }) => backendHash)];
    const sendGroup = async ([hash, group]: (typeof groups)[number]): Promise<void> => {
      let failures: readonly SendFailure[] = [noEndpoint];
      if (island !== undefined) {
        failures = await (trigger === "client"
          ? this.#forClient(island, outcome, group)
          : this.#sendToIsland(island, outcome, group));
      }
      if (failures.length === 0) done.push(...group);
      const level = this.#isFirstFailure(`${txnId} ${hash}`, failures) ? "warn" : "debug";
      for (const { endpoint, reason, kind } of failures) {
        meter.count("txn.fanout.failed", [state, hash, kind]);
        const fields = { txn_id: txnId, state, backend_hash: hash, endpoint, error: reason };
        meter.log(level, "txn.coordinator.fanout.failed", fields);
        const name = island?.directory.islandName(hash);
        // Tools parse the part before the reason, so the name comes last.
        const where = name === undefined ? "" : `, on island ${name}`;
        reasons.push(`${endpoint} (backend ${hash}): ${reason}${where}`);
      }
    };
    await Promise.all(groups.map(sendGroup));
    const result = reasons.length === 0 ? "success" : "error";
    meter.observe("txn.fanout.duration_ms", [state, result], clock.monotonicMs() - startedMs);
    if (reasons.length === 0) return { done, error: undefined };
    return { done, error: notEverywhere(txnId, state, reasons.sort().join("; ")) };
  }

  /**
   * Limits a client's wait for an island. The attempts go on, and the in-doubt resolver later
   * collects the confirmation. A repeated request shares them, or its calls would pile up.
   */
  async #forClient(
    island: ClusterAccess,
    outcome: FanOutOutcome,
    participants: readonly Participant[],
  ): Promise<readonly SendFailure[]> {
    const { options, directory, detector } = island;
    const send = () => this.#sendToIsland(island, outcome, participants);
    const { clientWaitMs } = options.fanOut;
    const [endpoint] = directory.endpointsOf(participants[0]?.backendHash ?? "");
    if (clientWaitMs === undefined || endpoint === undefined) return send();
    const name = JSON.stringify([outcome.txnId, outcome.state, participants]);
    const sending = this.#sending.get(name) ?? send().finally(() => this.#sending.delete(name));
    this.#sending.set(name, sending);
    const waitMs = detector.isSilent(endpoint) ? silentWaitMs : clientWaitMs;
    let failures: readonly SendFailure[] = [
      { endpoint, reason: `no confirmation within ${waitMs} ms`, kind: "error" },
    ];
    await within(
      this.#deps.clock,
      waitMs,
      sending.then((result) => (failures = result)),
    );
    return failures;
  }

  /** Empty as soon as one of the island's endpoints confirms; otherwise each one's last failure. */
  async #sendToIsland(
    island: ClusterAccess,
    { txnId, state, expiresAtMs, tcTerm }: FanOutOutcome,
    participants: readonly Participant[],
  ): Promise<readonly SendFailure[]> {
    const { meter, clock } = this.#deps;
    const { ended } = island;
    const { peers, node, fanOut: settings } = island.options;
    const hash = participants[0]?.backendHash ?? "";
    const endpoints = new Set(island.directory.endpointsOf(hash));
    if (endpoints.size === 0) return [noEndpoint];
    const clusterId = island.config?.clusterId;
    const expiresAtUnix = toSeconds(expiresAtMs);
    const request = { txnId, participants, expiresAtUnix, targetBackendHash: hash, clusterId };
    const call = { timeoutMs: settings.timeoutMs, signal: ended };
    const failures = new Map<string, SendFailure>();
    for (let round = 0; round < settings.attempts; round += 1) {
      if (endpoints.size === 0 || ended.aborted) break;
      if (round > 0) await pause(clock, fanOutDelayMs(settings, round - 1), ended);
      for (const endpoint of endpoints) {
        meter.count("txn.fanout.attempts", [state, hash]);
        try {
          const term = node.liveLeader()?.term ?? Math.max(tcTerm, node.lastTerm());
          await peers.call(endpoint, txnCalls[state], { ...request, tcTerm: term }, call);
          return [];
        } catch (error) {
          const { code = "", status } = error instanceof LockdApiError ? error : {};
          const reason = status === undefined ? String(error) : `status ${status}: ${code}`;
          if (code === "txn_conflict") {
            // An operator or a restore has given that island the opposite outcome.
            const fields = { txn_id: txnId, state, backend_hash: hash, endpoint };
            meter.count("txn.heuristic");
            meter.log("error", "txn.heuristic", fields);
            return [{ endpoint, reason, kind: "conflict" }];
          }
          failures.set(endpoint, { endpoint, reason, kind: "error" });
          if (code === "txn_backend_mismatch") {
            for (const set of [endpoints, failures]) set.delete(endpoint);
          }
        }
      }
    }
    if (failures.size > 0) return [...failures.values()];
    return [{ ...noEndpoint, reason: "no matching RM endpoint for backend hash" }];
  }

  /** Notes the result of an attempt; true if it failed and the one before it did not. */
  #isFirstFailure(name: string, failures: readonly SendFailure[]): boolean {
    const isFirst = failures.length > 0 && !this.#reported.has(name);
    if (failures.length === 0) this.#reported.delete(name);
    else if (this.#reported.size < reportedFailuresMax) this.#reported.add(name);
    return isFirst;
  }
}
