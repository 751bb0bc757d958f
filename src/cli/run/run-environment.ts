/**
 * The variables by which `lockd` commands inside `lockd run` or `lockd work` find the store and
 * their lease or message. The runner adds those that concern the process and its transaction.
 */

import path from "node:path";
import { printJson } from "../../api/json-text.ts";
import { stateKeyOf } from "../../api/names.ts";
import type { Delivery } from "../../api/queues.ts";
import type { CommandLease } from "../../runner/run/run-under-lease.ts";
import { sqlSocketVariable } from "../../runner/txn/nested-commands.ts";
import { queueTargetVariables } from "../connection/exported-target.ts";
import type { ConnectFlags, Mode } from "../connection/mode.ts";
import { leaseEntry, leasesVariable } from "../lease/listed-leases.ts";
import { deliveryVariables } from "../queue/queue-output.ts";
import {
  encodeState,
  type ShellLease,
  shellLeasesMax,
  stateVariable,
} from "../shell/shell-state.ts";
import { shellLease } from "../shell/shell-variables.ts";
import { txnClusterVariable, txnIslandsVariable } from "../txn/txn-locality.ts";

type Env = NodeJS.ProcessEnv;

/** The store or server that we use, and our own environment. */
interface Outer {
  readonly mode: Mode;
  readonly env: Env;
  readonly transaction?:
    | { readonly txnId?: string; readonly clusterId: string | undefined }
    | undefined;
}

/** Lets `lockd get` and `lockd update` find the store and the main key without flags. */
export function runEnvironment(
  main: CommandLease,
  leases: readonly CommandLease[],
  outer: Outer & { readonly modes: ReadonlyMap<string, Mode>; readonly ttlSeconds?: number },
): Env {
  const { leaseId, txnId, key, owner, namespace } = main;
  const env = commandEnvironment(outer);
  delete env.LOCKD_CLIENT_LEASE_ID;
  delete env[leasesVariable];
  // `lockd update -k KEY` finds the lease of its key there.
  const isDistributed = outer.transaction?.clusterId !== undefined;
  if (leases.length > 1 || isDistributed) {
    const entries = leases.map(({ islandName, ...lease }) => {
      const mode = islandName === undefined ? outer.mode : outer.modes.get(islandName);
      return leaseEntry(
        { ...lease, state: undefined },
        isDistributed ? mode : undefined,
        islandName,
      );
    });
    env[leasesVariable] = entries.join(" ");
  }
  const remembered = [...new Set([main, ...leases])].slice(0, shellLeasesMax).map((lease) => {
    const mode = outer.modes.get(lease.islandName ?? "") ?? outer.mode;
    // The run's own store counts as the user's, and needs no variables.
    const isOtherServer = mode !== outer.mode && mode.kind === "server";
    const target = isOtherServer ? { ...mode.variables, LOCKD_CLIENT_SERVER: mode.endpoints } : {};
    return shellLease(lease, mode, {
      ttlSeconds: outer.ttlSeconds,
      target,
      island: lease.islandName,
    });
  });
  env[stateVariable] = runnerState(txnId, remembered);
  const fencingToken = String(main.fencingToken);
  return {
    ...env,
    LOCKD_KEY: key,
    LOCKD_LEASE_ID: leaseId,
    LOCKD_FENCING_TOKEN: fencingToken,
    LOCKD_TXN_ID: txnId,
    LOCKD_CLIENT_KEY: key,
    LOCKD_CLIENT_NAMESPACE: namespace,
    LOCKD_CLIENT_LEASE: leaseId,
    LOCKD_CLIENT_FENCING_TOKEN: fencingToken,
    LOCKD_CLIENT_TXN_ID: txnId,
    LOCKD_CLIENT_OWNER: owner,
  };
}

/** A command's shell begins with the leases of its runner, the main one first. */
function runnerState(txnId: string, leases: readonly ShellLease[]): string {
  const [main] = leases;
  const exported = main === undefined ? {} : { LOCKD_CLIENT_KEY: main.key };
  const txn = { txnId, origin: "runner" } as const;
  return encodeState({ leases, leaseId: main?.leaseId, txn, exported, replaced: {} });
}

/** Variables of an enclosing lease or message, which must not leak into this message's command. */
const outerNames = [
  "LOCKD_CLIENT_KEY",
  "LOCKD_CLIENT_LEASE",
  "LOCKD_CLIENT_LEASE_ID",
  "LOCKD_CLIENT_FENCING_TOKEN",
  "LOCKD_CLIENT_TXN_ID",
  "LOCKD_TXN_ID",
  stateVariable,
  ...queueTargetVariables,
];

/**
 * The variables that `lockd dequeue` exports, and a few more. They let `lockd get` and `lockd
 * update` use the message's state, and `lockd acquire` and `lockd enqueue` join its transaction.
 */
export function workEnvironment(delivery: Delivery, payloadPath: string, outer: Outer): Env {
  const { state } = delivery;
  const env = commandEnvironment(outer);
  for (const name of outerNames) delete env[name];
  for (const [name, value] of deliveryVariables(delivery, payloadPath)) {
    if (value === "") delete env[name];
    else env[name] = value;
  }
  Object.assign(env, {
    LOCKD_QUEUE_ATTEMPTS: String(delivery.attempts),
    LOCKD_QUEUE_FAILURE_ATTEMPTS: String(delivery.failureAttempts),
    LOCKD_QUEUE_MAX_ATTEMPTS: String(delivery.maxAttempts),
    LOCKD_QUEUE_CONTENT_TYPE: delivery.payloadContentType,
    LOCKD_QUEUE_ATTRIBUTES: printJson(delivery.attributes),
    LOCKD_QUEUE_CORRELATION_ID: delivery.correlationId,
    LOCKD_CLIENT_NAMESPACE: delivery.namespace,
  });
  if (outer.transaction !== undefined) env.LOCKD_CLIENT_TXN_ID = outer.transaction.txnId;
  const txnId = outer.transaction?.txnId;
  if (txnId !== undefined) env[stateVariable] = runnerState(txnId, []);
  if (state === undefined) return env;
  const lease = { ...state, namespace: delivery.namespace, key: stateKeyOf(delivery) };
  const remembered = shellLease(lease, outer.mode, { ttlSeconds: undefined, target: {} });
  return {
    ...env,
    [stateVariable]: runnerState(state.txnId, [remembered]),
    LOCKD_CLIENT_KEY: lease.key,
    LOCKD_CLIENT_LEASE: state.leaseId,
    LOCKD_CLIENT_FENCING_TOKEN: String(state.fencingToken),
    LOCKD_CLIENT_TXN_ID: state.txnId,
  };
}

/** Our environment, set up so that `lockd` reaches the same store or server without flags. */
function commandEnvironment({ mode, env, transaction }: Outer): Env {
  const inner: Env = { ...env, ...mode.variables };
  delete inner.LOCKD_CLIENT_ISLAND;
  // These describe the shell's transaction, which the command does not inherit.
  delete inner[txnIslandsVariable];
  delete inner[txnClusterVariable];
  // SQL would be committed by the outer command, and so not under this command's lease.
  delete inner[sqlSocketVariable];
  if (transaction?.clusterId !== undefined) {
    inner[txnIslandsVariable] = "1";
    inner[txnClusterVariable] = transaction.clusterId;
  }
  if (mode.kind === "server") return { ...inner, LOCKD_CLIENT_SERVER: mode.endpoints };
  delete inner.LOCKD_CLIENT_SERVER;
  return { ...inner, LOCKD_STORE: mode.storeUrl, LOCKD_CLIENT_STORE: mode.storeUrl };
}

/** Turns our connection flags into variables, so that the child need not repeat them. */
export function clientEnvironment(flags: ConnectFlags, env: Env): Env {
  const inner = { ...env };
  if (flags.config !== undefined) inner.LOCKD_CONFIG = path.resolve(flags.config);
  // The target and namespace are passed separately; the context supplies limits and mTLS.
  if (flags.context !== undefined) inner.LOCKD_CONTEXT = flags.context;
  if (flags["disable-mtls"] === true) inner.LOCKD_CLIENT_DISABLE_MTLS = "1";
  return inner;
}
