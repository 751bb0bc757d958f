/** The checks on the history of a run; `convergence.ts` has the others. */
import { describeOperation, type Operation } from "./history.ts";
import { checkLinearizable, sortOperations, type Verdict } from "./linearize.ts";
import { epochMs } from "./sim-clock.ts";
import type { Simulation } from "./simulation.ts";

export interface CheckSummary {
  readonly keys: number;
  readonly inconclusive: number;
  readonly searchSteps: number;
}

/** Operations shown with a violation. */
const shownMax = 12;

export function checkHistory(simulation: Simulation): CheckSummary {
  const { history, scenario, beliefs } = simulation;
  let inconclusive = 0;
  let searchSteps = 0;
  checkCodes(simulation);
  simulation.violations.push(...beliefs.violations);
  if (!scenario.clockFaults) simulation.violations.push(...beliefs.overlaps());
  for (const key of simulation.keys) {
    const operations = history.ofKey(key);
    checkTokens(simulation, key, operations);
    checkVisibility(simulation, key, operations);
    const rules = { epochMs, clockFaults: scenario.clockFaults };
    const all = [...operations, ...expiredGrants(operations, scenario.clockFaults)].sort(
      (one, other) => one.invokedAt - other.invokedAt,
    );
    const verdict = checkLinearizable(sortOperations(all), rules);
    searchSteps += verdict.steps;
    if (verdict.kind === "inconclusive") inconclusive += 1;
    if (verdict.kind === "violation") reportStuck(simulation, key, verdict);
  }
  return { keys: simulation.keys.length, inconclusive, searchSteps };
}

/**
 * A grant that expired while it was being written is not handed out: the engine retries, so one
 * call may have had an earlier effect too. Such effects show as tokens that no caller received, and
 * only that many are allowed. With wrong clocks, another node may consider any grant expired at
 * once.
 */
function expiredGrants(
  operations: readonly Operation[],
  clockFaults: boolean,
): readonly Operation[] {
  const acquires = operations.filter(({ call }) => call.verb === "acquire");
  const tokens = acquires.map(tokenOf).filter((token) => token > 0);
  const untold = Math.max(0, ...tokens) - new Set(tokens).size;
  const indeterminate = acquires.filter(({ outcome }) => isUnheard(outcome)).length;
  const slow = acquires.filter((operation) => {
    const { call, outcome, invokedMs, returnedMs } = operation;
    const ttlMs = call.verb === "acquire" ? call.ttlSeconds * 1000 : 0;
    return !isUnheard(outcome) && (clockFaults || returnedMs - invokedMs > ttlMs - 1_000);
  });
  return slow.slice(0, Math.max(0, untold === 0 ? 0 : untold + indeterminate)).map((operation) => ({
    ...operation,
    outcome: undefined,
    returnedAt: Number.POSITIVE_INFINITY,
    returnedMs: Number.POSITIVE_INFINITY,
  }));
}

function isUnheard(outcome: Operation["outcome"]): boolean {
  return outcome === undefined || (outcome.kind === "failed" && outcome.unknown);
}

function reportStuck(
  simulation: Simulation,
  key: string,
  verdict: Extract<Verdict, { kind: "violation" }>,
): void {
  const stuck = verdict.stuck.slice(0, shownMax).map((at) => `\n    ${describeOperation(at)}`);
  const state = JSON.stringify(verdict.state);
  simulation.violate(
    "P03 linearizability",
    key,
    `no order explains the answers; after ${state} none of these can be next:${stuck.join("")}`,
  );
}

/** P02: a grant that began after another one returned has a higher token; no token repeats. */
function checkTokens(simulation: Simulation, key: string, operations: readonly Operation[]): void {
  const grants = operations.filter(
    ({ call, outcome }) => call.verb === "acquire" && outcome?.kind === "ok",
  );
  const byReturn = [...grants].sort((one, other) => one.returnedAt - other.returnedAt);
  const byBegin = [...grants].sort((one, other) => one.invokedAt - other.invokedAt);
  const seen = new Map<number, Operation>();
  let returned = 0;
  let highest = 0;
  for (const grant of byBegin) {
    for (let at = byReturn[returned]; at !== undefined; at = byReturn[returned]) {
      if (at.returnedAt > grant.invokedAt) break;
      highest = Math.max(highest, tokenOf(at));
      returned += 1;
    }
    const token = tokenOf(grant);
    const twin = seen.get(token);
    seen.set(token, grant);
    if (token > highest && twin === undefined) continue;
    const other = twin === undefined ? `after ${highest}` : `as ${describeOperation(twin)}`;
    simulation.violate("P02 tokens", key, `${describeOperation(grant)} ${other}`);
  }
}

function tokenOf({ outcome }: Operation): number {
  return outcome?.kind === "ok" ? (outcome.response.token ?? 0) : 0;
}

/** P05: a public read shows only what some lease asked to commit, under the token that wrote it. */
function checkVisibility(
  simulation: Simulation,
  key: string,
  operations: readonly Operation[],
): void {
  const committableFrom = new Map<number, number>();
  const writers = new Map<string, { token: number; fusedAt: number }>();
  for (const { call, invokedAt } of operations) {
    if (call.verb === "release" && !call.rollback) {
      const token = call.lease.fencingToken;
      const before = committableFrom.get(token) ?? Number.POSITIVE_INFINITY;
      committableFrom.set(token, Math.min(before, invokedAt));
    }
    if (call.verb !== "update") continue;
    const fusedAt = call.fused ? invokedAt : Number.POSITIVE_INFINITY;
    const known = writers.get(call.etag);
    writers.set(call.etag, {
      token: call.lease.fencingToken,
      fusedAt: Math.min(fusedAt, known?.fusedAt ?? Number.POSITIVE_INFINITY),
    });
  }
  for (const operation of operations) {
    const { call, outcome } = operation;
    if (call.verb !== "get" || call.lease !== undefined || outcome?.kind !== "ok") continue;
    if (outcome.response.exists !== true) continue;
    const writer = writers.get(outcome.response.etag ?? "");
    const from = Math.min(
      writer?.fusedAt ?? Number.POSITIVE_INFINITY,
      committableFrom.get(writer?.token ?? 0) ?? Number.POSITIVE_INFINITY,
    );
    if (from < operation.returnedAt) continue;
    simulation.violate(
      "P05 visibility",
      key,
      `${describeOperation(operation)} was never committed`,
    );
  }
}

const everywhere = ["store_full", "store_unavailable", "cas_mismatch", "transport", "caller_gone"];
const onLogs = ["node_passive", "store_owned", "shutdown_draining"];
const holdersOnly = ["lease_required", "lease_expired", "fencing_mismatch"];
const expectedCodes: Readonly<Record<string, readonly string[]>> = {
  acquire: ["waiting", "already_exists"],
  keepAlive: holdersOnly,
  update: [...holdersOnly, "version_conflict", "etag_mismatch"],
  remove: [...holdersOnly, "version_conflict", "etag_mismatch"],
  get: holdersOnly,
  release: [],
  status: [],
  attach: holdersOnly,
  detach: holdersOnly,
  files: holdersOnly,
  readFile: holdersOnly,
};

/** P15: each failure is a documented one for its verb; nothing escapes as an untyped error. */
function checkCodes(simulation: Simulation): void {
  for (const operation of simulation.history.operations) {
    const { call, outcome } = operation;
    if (outcome === undefined || outcome.kind === "ok") continue;
    const expected =
      outcome.kind === "failed" &&
      (everywhere.includes(outcome.code) ||
        (simulation.isOnLog && onLogs.includes(outcome.code)) ||
        (expectedCodes[call.verb] ?? []).includes(outcome.code));
    if (!expected) simulation.violate("P15 error codes", call.key, describeOperation(operation));
  }
}
