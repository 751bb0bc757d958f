/**
 * Decides which lease, message, transaction and store a command of a script means. Pure.
 *
 * 1. A flag wins, and then a variable that the user has set.
 * 2. A command without a key means the last lease. One that names a key means the shell's lease of
 *    that key, with the namespace, store and transaction of its acquire.
 * 3. `ack`, `nack` and `extend` mean the last message.
 * 4. `acquire` joins the shell's transaction. It starts another once that one has ended, or if an
 *    acquire started it and nothing is held or staged in it any more.
 * 5. A begun transaction is whole. Until the script asks for its commit or rollback, it is not
 *    replaced after a loss, stays on its island, and no key changes outside it.
 * 6. A child script that has staged nothing rolls back only its own key.
 */

import type { Outcome } from "../../api/islands.ts";
import type { LeaseAddress } from "../../api/keys.ts";
import { firstGiven } from "../../platform/values.ts";
import { choosesTarget, withTxnTarget } from "../connection/exported-target.ts";
import type { ConnectInput, Variables } from "../connection/mode.ts";
import { leasesOfKey, listedLeases } from "../lease/listed-leases.ts";
import { type ShellLease, type ShellState, type ShellTxn, userEnvironment } from "./shell-state.ts";
import type { Ancestors, StagedChange, TxnHistory } from "./txn-history.ts";

/** All that the rules look at. */
export interface ShellView {
  /** As the shell passed it, without what a context adds. */
  readonly env: NodeJS.ProcessEnv;
  readonly state: ShellState;
  history(txnId: string): Readonly<TxnHistory>;
}

function isUsers({ env, state }: ShellView, name: string): boolean {
  return firstGiven(env[name]) !== undefined && userEnvironment(env, state)[name] === env[name];
}

export function lastLeaseId({ env }: ShellView): string | undefined {
  return firstGiven(env.LOCKD_CLIENT_LEASE, env.LOCKD_CLIENT_LEASE_ID);
}

/** The leases that the shell has taken and remembers, some of which have ended. */
function shellLeases(shell: ShellView): readonly ShellLease[] {
  const { leases } = shell.state;
  const txnIds = [...new Set(leases.map(({ txnId }) => txnId))];
  return [...txnIds.flatMap((txnId) => [...shell.history(txnId).overflow.values()]), ...leases];
}

export function hasLease(shell: ShellView, leaseId: string): boolean {
  return shellLeases(shell).some((lease) => lease.leaseId === leaseId);
}

/** Undefined also if a lease of the shell is presented for another key than its own. */
export function knownLease(shell: ShellView, address: LeaseAddress): ShellLease | undefined {
  const lease = shellLeases(shell).find(({ leaseId }) => leaseId === address.leaseId);
  const { key, namespace = lease?.namespace } = address;
  return lease && leasesOfKey([lease], { namespace, key })[0];
}

/** True if `LOCKD_CLIENT_LEASE` or `LOCKD_CLIENT_LEASES` has the lease. */
export function isExported(shell: ShellView, leaseId: string): boolean {
  const isListed = listedLeases(shell.env).some((lease) => lease.leaseId === leaseId);
  return isListed || leaseId === lastLeaseId(shell);
}

/** True unless a command has ended the lease. Only the store knows whether it has expired. */
export function mayBeHeld(shell: ShellView, { txnId, leaseId }: ShellLease): boolean {
  const { released, outcomes } = shell.history(txnId);
  return !released.has(leaseId) && !outcomes.has(leaseId);
}

export function unreleasedLeases(shell: ShellView): readonly ShellLease[] {
  return shellLeases(shell).filter((lease) => mayBeHeld(shell, lease));
}

/** What the command line says of a lease. */
export interface NamedLease {
  readonly leaseId?: string | undefined;
  readonly key: string | undefined;
  /** From the flag, the variable or the context. */
  readonly namespace: string | undefined;
  readonly isNamespaceTyped: boolean;
  /** Set if the user has chosen the store. */
  readonly location?: string | undefined;
}

/** Undefined if the shell has no such lease; flags and variables then count as they are. */
export function meantLease(shell: ShellView, named: NamedLease): ShellLease | undefined {
  const { env, state } = shell;
  const leases = shellLeases(shell);
  const lastId = lastLeaseId(shell);
  const byId = leases.find(({ leaseId }) => leaseId === (named.leaseId ?? lastId));
  const usersKey = isUsers(shell, "LOCKD_CLIENT_KEY") ? env.LOCKD_CLIENT_KEY : undefined;
  // `LOCKD_CLIENT_KEY=a lockd release` names its key as an argument would.
  const key = named.key ?? (lastId && usersKey);
  if (named.leaseId !== undefined || key === undefined) return byId;
  // A script may export a lease of `acquire --json` by hand, for a key that it also had before.
  const isUsersLease = byId === undefined && lastId !== state.leaseId;
  if (isUsersLease && (usersKey ?? key).toLowerCase() === key.toLowerCase()) return undefined;
  // After `acquire -n shop a; acquire -n stock b`, `release a` finds its key in shop.
  const isFixed = named.isNamespaceTyped || isUsers(shell, "LOCKD_CLIENT_NAMESPACE");
  const others = isFixed ? [] : leases.map(({ namespace }) => namespace).reverse();
  const ofKey = [...new Set([named.namespace, ...others])]
    .map((namespace) => leasesOfKey(leases, { namespace, key }))
    .find((found) => found.length > 0);
  // A script that copies a key holds it on two stores, and tells them apart by `--store`.
  const here = named.location ?? byId?.location;
  return ofKey?.findLast(({ location }) => location === here) ?? ofKey?.at(-1);
}

const renewalSecondsMin = 30;

/** The TTL of a plain `keepalive`. Frequent renewals are meant to free a dead holder's key soon. */
export function renewalSeconds(lease: ShellLease | undefined, everyMs: number): number {
  const isFrequent = everyMs > 0 && everyMs < renewalSecondsMin * 1_000;
  return Math.max(renewalSecondsMin, isFrequent ? 0 : (lease?.ttlSeconds ?? 0));
}

/** True if a flag or a variable of the user names the store or server. */
export function isTargetChosen(shell: ShellView, input: ConnectInput): boolean {
  const name = shell.env.LOCKD_CLIENT_SERVER ? "LOCKD_CLIENT_SERVER" : "LOCKD_CLIENT_STORE";
  return choosesTarget(input) || isUsers(shell, name);
}

/** Connects as an earlier acquire did, whatever the later ones have exported. */
export function withTarget(shell: ShellView, input: ConnectInput, target: Variables): ConnectInput {
  const env = { ...userEnvironment(shell.env, shell.state), ...target };
  const variable = "LOCKD_CLIENT_DISABLE_MTLS";
  // A script may hold one key on a server with TLS, and a later one on a server without.
  if (input.typed.has("disable-mtls") || env[variable] === shell.env[variable]) {
    return { ...input, env };
  }
  return { ...input, env, flags: { ...input.flags, "disable-mtls": env[variable] === "1" } };
}

/** The island to which the `--island` of an earlier acquire has pointed the shell. */
export function inheritedIsland(shell: ShellView, input: ConnectInput): string | undefined {
  if (isTargetChosen(shell, input) || !shell.env.LOCKD_CLIENT_SERVER) return undefined;
  const { leases, leaseId } = shell.state;
  const last = leases.find((lease) => lease.leaseId === leaseId);
  // `release a` may have gone to the island of an earlier acquire instead.
  return last?.target.LOCKD_CLIENT_SERVER === input.env.LOCKD_CLIENT_SERVER
    ? last?.island
    : undefined;
}

/** The queue that the shell's message is in, if a command has looked for it in another. */
export function otherQueueOfMessage(
  env: NodeJS.ProcessEnv,
  sought: { readonly queue: string; readonly messageId: string },
): string | undefined {
  const { LOCKD_QUEUE_NAMESPACE: namespace, LOCKD_QUEUE_NAME: name } = env;
  if (sought.messageId !== env.LOCKD_QUEUE_MESSAGE_ID || !namespace || !name) return undefined;
  const queue = `${namespace}/${name}`.toLowerCase();
  return queue === sought.queue ? undefined : queue;
}

export function shellTxn(shell: ShellView): ShellTxn | undefined {
  const { env, state } = shell;
  const txnId = firstGiven(env.LOCKD_CLIENT_TXN_ID, env.LOCKD_TXN_ID);
  if (txnId === undefined) return undefined;
  if (txnId === state.txn?.txnId) return state.txn;
  // After `release --output env`, a run's command is back in the run's transaction.
  if (txnId === env.LOCKD_TXN_ID && env.LOCKD_LEASE_ID) return { txnId, origin: "runner" };
  // The variables of a lease may come from another machine.
  const isOfLease = lastLeaseId(shell) !== state.leaseId;
  const { command = isOfLease ? "acquire" : "begin" } = shell.history(txnId).start ?? {};
  return { txnId, origin: command === "begin" ? "begin" : "other" };
}

/** The shell's transaction, if it was begun and the script still counts on it. */
export function openBegunTxn(shell: ShellView): string | undefined {
  const txn = shellTxn(shell);
  if (txn?.origin !== "begin") return undefined;
  const { wasAsked, outcome } = shell.history(txn.txnId);
  // A child's commit ends it too. After a child's rollback, the caller's next acquire must fail.
  return wasAsked || outcome === "commit" ? undefined : txn.txnId;
}

/** As `openBegunTxn`, for the id that `script` names with `--txn-id`. */
export function isNamedTxnOpen(
  shell: ShellView,
  txnId: string,
  script: string | undefined,
): boolean {
  const txn = shellTxn(shell);
  // `--txn-id "$LOCKD_CLIENT_TXN_ID"` means what the variable alone does.
  if (txn?.txnId === txnId && txn.origin !== "other") return false;
  const { start, rolledBackFor } = shell.history(txnId);
  // Without variables, only the calling programs tell a script's rollback from an operator's.
  const isKnown = [undefined, script, start?.script].some((one) => rolledBackFor.has(one));
  return start?.command !== "acquire" && !isKnown;
}

/** The transaction to name with a lease: its own, unless the user has set another by hand. */
export function txnOfLease(shell: ShellView, lease: ShellLease): string | undefined {
  if (lease.leaseId !== lastLeaseId(shell)) return lease.txnId;
  const txnId = shellTxn(shell)?.txnId;
  // After `acquire a; txn begin`, a plain `release` still needs the transaction of `a`.
  return shell.history(txnId ?? "").start !== undefined || txnId === shell.state.txn?.txnId
    ? lease.txnId
    : txnId;
}

/** For a local transaction of which the store has no record: true if it must not be joined. */
export function isTxnSpent(shell: ShellView, { txnId, origin }: ShellTxn): boolean {
  const { acquiredBy, released, staged, outcome, asked, omitted } = shell.history(txnId);
  // After `acquire a; update; acquire b --store other`, only the first store has a record.
  if (staged.length > 0) return false;
  // A script may go on at another store after its commit, or once the outcome has been swept.
  if (outcome !== undefined) return asked !== undefined || outcome === "commit";
  // A step on another machine has left no event. A summary may have left some out.
  const own = shell.state.leases.filter((lease) => lease.txnId === txnId && omitted.size === 0);
  const leaseIds = [...acquiredBy.keys(), ...own.map(({ leaseId }) => leaseId)];
  // Background jobs that start after `acquire; release` must not share its transaction.
  return origin === "acquire" && leaseIds.every((leaseId) => released.has(leaseId));
}

/** True after a failed `txn rollback`: a further lease could commit what was to be discarded. */
export function isTxnAbandoned(shell: ShellView, txnId: string): boolean {
  const { askedById, staged } = shell.history(txnId);
  return askedById === "rollback" && staged.length > 0;
}

/** The outcome of a begun transaction whose end its script may not have noticed. */
export function unnoticedOutcome(shell: ShellView): Outcome | undefined {
  const txn = shellTxn(shell);
  if (txn?.origin !== "begin") return undefined;
  const { outcome, wasAsked, askedById, acquiredBy } = shell.history(txn.txnId);
  // A child script's release has committed it.
  if (outcome === "commit") return wasAsked ? undefined : outcome;
  // A function's `acquire lock; release --rollback` has also discarded the script's other keys.
  return askedById === undefined && acquiredBy.size > 1 ? outcome : undefined;
}

/** Where a transaction has its first change or lease. */
export function txnLocation(shell: ShellView, txnId: string): string | undefined {
  const [change] = shell.history(txnId).staged;
  const held = unreleasedLeases(shell).find((one) => one.txnId === txnId);
  return (change ?? held)?.location;
}

/** How a command in a transaction connects, also after `release --output env`. */
export function txnTarget(
  shell: ShellView,
  input: ConnectInput,
  txnId: string | undefined,
): ConnectInput {
  // `txn begin; acquire --store other; …; release --output env; txn commit` commits on that store.
  const isRestored = shell.state.leaseId === undefined && !choosesTarget(input);
  const isOpen = isRestored && txnId !== undefined && txnId === openBegunTxn(shell);
  const lease = isOpen ? shell.state.leases.findLast((one) => one.txnId === txnId) : undefined;
  const isInUse = lease !== undefined && txnLocation(shell, lease.txnId) === lease.location;
  return isInUse ? withTarget(shell, input, lease.target) : withTxnTarget(input, txnId);
}

/** What a child script and the others have staged in the transaction of its caller. */
export interface ChildScript {
  readonly hasStaged: boolean;
  readonly othersChanges: readonly StagedChange[];
}

/** Undefined unless the lease is certainly that of a script in its caller's transaction. */
export function childScript(
  shell: ShellView,
  { txnId, leaseId }: ShellLease,
  command: { readonly pid: number; readonly ancestors: Ancestors },
): ChildScript | undefined {
  const { start, acquiredBy, staged } = shell.history(txnId);
  // The script may have become this command by `exec`, as `bash -c` does for its last one.
  const programs = [`${command.pid}:`, ...command.ancestors];
  const atAcquire = (program = ""): string | undefined =>
    acquiredBy.get(leaseId)?.find((one) => one.split(":")[0] === program.split(":")[0]);
  const depth = programs.findIndex(atAcquire);
  // A later step of a CI job has the variables of the acquire, but none of its processes.
  if (depth === -1) return undefined;
  const script = [programs[depth], atAcquire(programs[depth])];
  const isOwn = ({ by }: StagedChange): boolean => by.some((one) => script.includes(one));
  const txn = shellTxn(shell);
  const isOfRunner = txn?.txnId === txnId && txn.origin === "runner";
  // A subshell, or a later step that sources the variables, is not below the starting script.
  const isOfCaller = programs.indexOf(start?.script ?? "") > depth;
  if (!isOfRunner && !isOfCaller) return undefined;
  return {
    // A change from a sandbox without `ps` names no program, and may be the child's.
    hasStaged: staged.some((change) => change.by.length === 0 || isOwn(change)),
    othersChanges: staged.filter((change) => !isOwn(change)),
  };
}
