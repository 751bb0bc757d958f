/** Checks one command against the model, and updates the model with what it has done. */
import { checkAcquire } from "./check-acquire.ts";
import { checkRelease, checkUse, leaseOf } from "./check-lease.ts";
import type { Output } from "./machine.ts";
import {
  type Change,
  type Event,
  isApplied,
  isHeld,
  type Lease,
  type Model,
  type Scope,
} from "./model.ts";
import { defaultTtlSeconds, outerKeyName } from "./script.ts";

export function checkCommand(model: Model, scope: Scope, event: Event): void {
  const { step } = event;
  const named = step.kind === "release" ? leaseOf(scope, { ...event, step }) : undefined;
  switch (step.kind) {
    case "acquire":
      checkAcquire(model, scope, { ...event, step });
      break;
    case "release":
      checkRelease(model, scope, { ...event, step });
      break;
    case "begin":
      noteBegin(scope, { ...event, step });
      break;
    case "commit":
    case "rollback":
      if (scope.txn)
        model.decide(scope.txn, step.kind === "commit" ? "committed" : "rolled back", event);
      break;
    case "enqueue":
      checkEnqueue(model, scope, { ...event, step });
      break;
    case "dequeue":
      noteDequeue(model, scope, { ...event, step });
      break;
    case "ack":
      checkAck(model, scope, { ...event, step });
      break;
    default:
      checkUse(model, scope, { ...event, step });
  }
  checkUncommitted(model, event);
  checkVariables(model, scope, event);
  checkNotes(model, event);
  checkLockOfRun(model, event, named);
}

function checkLockOfRun(model: Model, event: Event, named: Lease | undefined): void {
  const { exitCode, stderr, before, after, env } = event;
  const lock = model.leases.find(({ id }) => id === env.LOCKD_LEASE_ID);
  if (lock === undefined || exitCode !== 0) return;
  const isFreed = lock !== named && isHeld(lock, before) && !isHeld(lock, after);
  const hasWarned = stderr.includes("now works without that lock");
  if (isFreed || hasWarned) model.verdict.check("namesFreedLock", isFreed === hasWarned);
}

/** After the run's own commit. A begun transaction is the script's own affair. */
export function checkEndOfRun({ changes, verdict }: Model, { exitCode, stderr }: Output): void {
  const left = changes.filter(({ state, txn }) => state === "staged" && !txn.isBegun);
  const warning = /the command has left .*/.exec(stderr)?.[0];
  if (exitCode !== 0 || (left.length === 0 && warning === undefined)) return;
  const namesAll = left.every(({ address }) => warning?.includes(address.name));
  verdict.check("runNamesStaged", left.length > 0 && namesAll);
}

function checkNotes({ verdict }: Model, { stderr, exitCode, env }: Event): void {
  if (stderr === "") return;
  if (exitCode === 0) verdict.check("noStorageKey", !stderr.includes("/msg/"));
  if (env.LOCKD_KEY === undefined) return;
  const advice = stderr.split("\n").filter((line) => line.includes("lockd release"));
  verdict.check("outerLock", !advice.some((line) => line.includes(outerKeyName)));
}

function checkUncommitted(model: Model, { after }: Event): void {
  for (const change of model.changes) {
    if (change.state === "committed" || change.isRedelivered) continue;
    const rule = change.state === "staged" ? "uncommitted" : "rolledBack";
    model.verdict.check(rule, !isApplied(change, after));
  }
}

/** While a lease is exported, the user's variables may say where it is. */
function checkVariables(model: Model, scope: Scope, { step, env, exitCode }: Event): void {
  if (step.kind !== "release" || !step.printsEnv || exitCode !== 0) return;
  for (const [name, value] of Object.entries(model.userVariables)) {
    model.verdict.check("variables", scope.current ? name in env : env[name] === value);
  }
}

function noteBegin(scope: Scope, { step, env, exitCode, stderr }: Event<"begin">): void {
  if (exitCode !== 0) throw new Error(`txn begin has failed: ${stderr}`);
  scope.txn = {
    id: env.LOCKD_CLIENT_TXN_ID ?? "",
    process: scope.process,
    isBegun: true,
    island: step.spansIslands ? "all" : undefined,
    isEnded: false,
    deadlineSeconds: 0,
  };
}

function checkEnqueue(
  model: Model,
  scope: Scope,
  { step, exitCode, after }: Event<"enqueue">,
): void {
  const { queue, mark, joins } = step;
  if (!joins) model.verdict.check("messages", after.get(queue)?.marks.includes(mark) === true);
  else if (exitCode === 0) stageMessage(model, scope, { kind: "enqueue", address: queue, mark });
}

function noteDequeue(model: Model, scope: Scope, event: Event<"dequeue">): void {
  if (event.exitCode !== 0) return;
  const { queue, joins } = event.step;
  const { marks = [], messageIds = [] } = event.after.get(queue) ?? {};
  const mark = marks[messageIds.indexOf(event.env.LOCKD_QUEUE_MESSAGE_ID ?? "")] ?? 0;
  const expirySeconds = model.nowSeconds + defaultTtlSeconds;
  scope.delivery = { queue, mark, txn: joins ? scope.txn : undefined, expirySeconds };
  for (const change of model.changes) {
    if (change.kind === "dequeue" && change.mark === mark) change.isRedelivered = true;
  }
  if (joins) stageMessage(model, scope, { kind: "dequeue", address: queue, mark });
}

function stageMessage(
  model: Model,
  { txn, process }: Scope,
  message: Pick<Change, "kind" | "address" | "mark">,
): void {
  if (txn === undefined) return;
  const expirySeconds = model.nowSeconds + defaultTtlSeconds;
  model.changes.push({ ...message, txn, process, expirySeconds, state: "staged" });
  model.keepOpen(txn, defaultTtlSeconds);
  txn.island ??= message.address.island;
}

function checkAck(model: Model, { delivery }: Scope, event: Event<"ack">): void {
  if (delivery === undefined) return;
  const { step, exitCode, stderr, before, after } = event;
  const { queue, mark, txn, expirySeconds } = delivery;
  const isGone = !after.get(queue)?.marks.includes(mark);
  if (step.queue !== undefined && step.queue !== queue) {
    model.verdict.check("wrongQueue", exitCode !== 0 && stderr.includes(queue.name));
  } else if (txn !== undefined) {
    model.decide(txn, "committed", event);
  } else if (before.get(queue)?.marks.includes(mark) && expirySeconds > model.nowSeconds) {
    model.verdict.check("messages", exitCode === 0 && isGone);
  }
}
