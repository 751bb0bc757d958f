/** The commands that need a lease: `update`, `get`, `keepalive` and `release`. */
import {
  begunTxn,
  type Event,
  isHeld,
  isWithin,
  type Lease,
  type Model,
  type Scope,
} from "./model.ts";
import type { Rule } from "./rules.ts";
import { type LeaseStep, usesSavedLease } from "./script.ts";

const usageExitCode = 2;
const lostExitCode = 6;

/** Half of the least difference between two TTLs. */
const ttlToleranceSeconds = 15;

export function leaseOf(scope: Scope, { step }: Event<LeaseStep["kind"]>): Lease | undefined {
  return step.naming === "plain" ? scope.current : scope.leases.get(step.key);
}

/** A command that does not name the island of its key may ask for it instead of acting. */
function asksForIsland({ step, exitCode, stderr }: Event<LeaseStep["kind"]>): boolean {
  return step.naming === "no island" && exitCode === usageExitCode && stderr.includes("island");
}

export function checkUse(
  model: Model,
  scope: Scope,
  event: Event<"update" | "get" | "keepalive">,
): void {
  const { verdict } = model;
  const { step, exitCode, before, after } = event;
  const lease = leaseOf(scope, event);
  if (lease === undefined || !isHeld(lease, before) || step.naming === "wrong island") {
    if (step.kind !== "get") verdict.check("ownLease", exitCode !== 0);
    return;
  }
  // The server that the user has exported wins over that of the lease.
  const { LOCKD_CLIENT_SERVER: home } = model.userVariables;
  const staysHome = home !== undefined && event.env.LOCKD_CLIENT_SERVER === home;
  if (staysHome && step.naming === "no island" && lease.key.island !== "eu") return;
  if (asksForIsland(event)) return;
  const { key } = lease;
  // A commit must cover an update since `txn begin`, so that of an older lease may be refused.
  const countsAsBegun = step.kind === "update" && !usesSavedLease(step);
  const txn = (countsAsBegun ? begunTxn(scope) : undefined) ?? lease.txn;
  if (txn === lease.txn && model.isIntact(txn)) verdict.check("ownLease", exitCode === 0);
  else if (isHeld(lease, after)) verdict.check("ownLease", exitCode !== lostExitCode);
  if (exitCode !== 0) return;
  const change = model.changeOf(lease);
  const remainingSeconds = after.get(key)?.lease?.remainingSeconds ?? 0;
  const expirySeconds = model.nowSeconds + remainingSeconds;
  if (step.kind === "update") {
    verdict.check("ownLease", after.get(key)?.isStaged === true);
    model.changes = model.changes.filter((other) => other !== change);
    model.changes.push({
      kind: "update",
      address: key,
      txn,
      process: scope.process,
      mark: step.mark,
      lease,
      expirySeconds,
      state: "staged",
    });
  } else if (step.kind === "keepalive") {
    const ttlSeconds = step.ttlSeconds ?? lease.ttlSeconds;
    verdict.check("renews", Math.abs(remainingSeconds - ttlSeconds) < ttlToleranceSeconds);
    model.keepOpen(txn, ttlSeconds);
    if (change !== undefined) change.expirySeconds = expirySeconds;
  } else if (change !== undefined) {
    verdict.check("ownLease", Number(event.stdout) === change.mark);
  }
}

export function checkRelease(model: Model, scope: Scope, event: Event<"release">): void {
  const { step, exitCode, stderr, before } = event;
  const lease = leaseOf(scope, event);
  if (lease === undefined) {
    checkIdleRelease(model, scope, event);
  } else if (step.naming === "wrong island" || asksForIsland(event)) {
    if (isHeld(lease, before)) {
      model.verdict.check("wrongIsland", exitCode !== 0 && stderr.includes("island"));
    } else if (!lease.isReleased && model.changeOf(lease)?.state === "staged") {
      model.verdict.check("wrongIsland", exitCode !== 0);
      if (exitCode === lostExitCode) lease.txn.isEnded = true;
    }
    checkOthersStay(model, event, "nothingElse");
  } else {
    if (isHeld(lease, before)) checkHeldRelease(model, scope, event, lease);
    else checkLateRelease(model, scope, event, lease);
    lease.isReleased = true;
  }
  const isCleared = step.printsEnv && event.stdout.includes("unset LOCKD_CLIENT_LEASE\n");
  if (isCleared) scope.current = undefined;
  // A command cannot keep an id that the script hides from it by a variable of its own.
  const isHidden = step.naming === "variables" && lease?.txn !== scope.txn;
  if (isCleared && isHidden) scope.txn = undefined;
  const { txn } = scope;
  if (txn === undefined || begunTxn(scope) !== undefined) return;
  const isUnused = model.heldIn(txn, event.after).length === 0 && model.stagedIn(txn).length === 0;
  if (isCleared || (isUnused && !txn.isEnded && lease?.txn === txn)) scope.txn = undefined;
}

function checkHeldRelease(model: Model, scope: Scope, event: Event<"release">, lease: Lease): void {
  const { verdict } = model;
  const { step, exitCode, stderr, after } = event;
  const { txn } = lease;
  const isIntact = model.isIntact(txn);
  const staged = model.stagedIn(txn);
  const isChanged = model.changeOf(lease) !== undefined;
  verdict.check("ownLease", isIntact ? exitCode === 0 : exitCode !== usageExitCode);
  if (exitCode === 0) verdict.check("released", !isHeld(lease, after));
  if (step.rollback) {
    if (isChildAlone(model, scope, lease)) {
      checkOthersStay(model, event, "childAlone", lease);
      txn.hasChildRollback = true;
    } else model.decide(txn, "rolled back", event);
  } else if (isChanged) {
    if (isInCallersTxn(scope, lease) && isIntact) {
      const hasWarned = stderr.includes("warning: this release");
      if (txn.isBegun || staged.some((change) => change.process === txn.process)) {
        verdict.check("childWarns", hasWarned);
      } else if (staged.every((change) => isWithin(scope.process, change.process))) {
        verdict.check("childQuiet", !hasWarned);
      }
    }
    model.decide(txn, "committed", event);
  } else {
    checkOthersStay(model, event, "nothingElse", lease);
    // A run commits by itself what stays staged in its transaction.
    if (!isIntact || exitCode !== 0 || txn.id === event.env.LOCKD_TXN_ID) return;
    for (const { address } of staged) verdict.check("namesStaged", stderr.includes(address.name));
  }
}

/** The lease has expired, was released before, or has ended with its transaction. */
function checkLateRelease(model: Model, scope: Scope, event: Event<"release">, lease: Lease): void {
  const { step, exitCode, stderr } = event;
  if (!lease.isReleased) model.verdict.check("ownLease", exitCode !== usageExitCode);
  const state = lease.isReleased ? undefined : model.changeOf(lease)?.state;
  if (state === "staged") {
    model.decide(lease.txn, step.rollback ? "rolled back" : "committed", event);
    return;
  }
  if (state === "committed" && step.rollback) {
    model.verdict.check("tooLate", exitCode !== 0 || /too late|committed/.test(stderr));
  }
  checkIdleRelease(model, scope, event);
  // The script has asked for a rollback, although an expired lease cannot bring one about.
  if (step.rollback && !lease.isReleased && !isChildAlone(model, scope, lease))
    lease.txn.isEnded = true;
}

function isInCallersTxn({ process }: Scope, lease: Lease): boolean {
  return process.caller !== undefined && lease.process === process && lease.txn.process !== process;
}

function isChildAlone(model: Model, scope: Scope, lease: Lease): boolean {
  const hasStaged = model.changes.some((change) => isWithin(scope.process, change.process));
  return isInCallersTxn(scope, lease) && !hasStaged;
}

function checkIdleRelease(model: Model, scope: Scope, event: Event<"release">): void {
  checkOthersStay(model, event, "nothingElse");
  if (event.exitCode !== 0) return;
  for (const lease of scope.leases.values()) {
    if (lease.process !== scope.process || !isHeld(lease, event.after)) continue;
    model.verdict.check("namesHeld", event.stderr.includes(lease.key.name));
  }
}

function checkOthersStay(model: Model, { before, after }: Event, rule: Rule, own?: Lease): void {
  for (const lease of model.leases) {
    if (lease === own || !isHeld(lease, before) || !model.isIntact(lease.txn)) continue;
    model.verdict.check(rule, isHeld(lease, after));
  }
}
