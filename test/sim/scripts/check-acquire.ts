/** Whether an `acquire` may succeed, and which transaction its lease may join. */
import { txnIslandsVariable } from "../../../src/cli/txn/txn-locality.ts";
import { begunTxn, type Event, type Model, type Scope, type Txn } from "./model.ts";

export function checkAcquire(model: Model, scope: Scope, event: Event<"acquire">): void {
  const { key, ttlSeconds } = event.step;
  if (event.before.get(key)?.lease !== undefined) return;
  checkExitCode(model, scope, event);
  if (event.exitCode !== 0) return;
  const granted = event.after.get(key)?.lease;
  model.verdict.check("acquires", granted !== undefined);
  if (granted === undefined) return;
  const txn = joinedTxn(model, scope, event, granted.txnId);
  const lease = { id: granted.id, key, txn, process: scope.process, ttlSeconds, isReleased: false };
  model.keepOpen(txn, ttlSeconds);
  model.leases.push(lease);
  scope.leases.set(key, lease);
  scope.current = lease;
  scope.txn = txn;
}

function checkExitCode(model: Model, scope: Scope, event: Event<"acquire">): void {
  const { verdict } = model;
  const { exitCode, stderr, step, before } = event;
  const begun = begunTxn(scope);
  if (begun === undefined) {
    verdict.check(scope.txn?.isEnded ? "afresh" : "acquires", exitCode === 0);
    if (scope.txn && model.hasLostChanges(scope.txn))
      verdict.check("warnsOfLoss", /\blost\b/.test(stderr));
  } else if (![undefined, "all", step.key.island].includes(begun.island)) {
    const hasLease = [...scope.leases.values()].some((one) => one.txn === begun && !one.isReleased);
    const isInUse =
      hasLease || model.stagedIn(begun).length > 0 || model.heldIn(begun, before).length > 0;
    if (isInUse) verdict.check("otherIsland", exitCode !== 0);
  } else if (model.hasLostChanges(begun)) {
    // An island may not know of the expiry on another yet. The commit then fails, or is whole.
    const isElsewhere = model
      .stagedIn(begun)
      .every(({ address }) => address.island !== step.key.island);
    if (isElsewhere && event.after.get(step.key)?.lease?.txnId === begun.id) return;
    verdict.check("expired", exitCode === 4 && stderr.includes("txn begin"));
  } else if (model.isIntact(begun)) {
    verdict.check("acquires", exitCode === 0);
  }
}

function joinedTxn(model: Model, scope: Scope, event: Event<"acquire">, id: string): Txn {
  const { island } = event.step.key;
  const begun = begunTxn(scope);
  if (begun !== undefined) {
    if (model.stagedIn(begun).length > 0) model.verdict.check("joins", id === begun.id);
    begun.id = id;
    if (begun.island !== "all") begun.island = island;
    return begun;
  }
  const { txn: inherited } = scope;
  if (inherited?.hasChildRollback && model.isIntact(inherited) && inherited.island === island) {
    const isInUse = model.heldIn(inherited, event.before).length > 0;
    if (isInUse) model.verdict.check("childAlone", id === inherited.id);
  }
  // On another island, the id of a local transaction stands for a separate one.
  const known = model.leases
    .map((lease) => lease.txn)
    .findLast((txn) => txn.id === id && (txn.island === island || txn.island === "all"));
  const sharers = model.heldIn(known, event.before);
  const own = [...scope.leases.values()];
  const isFinished = own.length > 0 && own.every((lease) => lease.isReleased);
  if (isFinished && scope.txn === undefined) model.verdict.check("untied", sharers.length === 0);
  if (known && (scope.txn === known || sharers.length > 0 || model.stagedIn(known).length > 0))
    return known;
  // A server replaces a transaction over islands by another of that kind.
  const spansIslands = event.env[txnIslandsVariable] === "1";
  return {
    id,
    process: scope.process,
    isBegun: false,
    island: spansIslands ? "all" : island,
    isEnded: false,
    deadlineSeconds: 0,
  };
}
