/** The environments of the commands that `lockd run` and `lockd work` start. */
import { printJson } from "../../api/json-text.ts";
import type { AcquireResult } from "../../api/keys.ts";
import { stateKeyOf } from "../../api/message-keys.ts";
import type { Delivery } from "../../api/queues.ts";
import type { ConnectFlags, Mode } from "../connection/connect.ts";
import { queuePlaceNames } from "../connection/kept-place.ts";
import { leaseEntry, leasesVariable } from "../lease/listed-leases.ts";
import { deliveryVariables } from "../queue/delivery-output.ts";
import { txnClusterVariable, txnIslandsVariable } from "../txn/txn-locality.ts";
import type { CommandTransaction } from "./command-transaction.ts";
import { inheritedVariable } from "./inherited.ts";
import { ownClusterVariable, ownKeysVariable, ownTxnVariable } from "./own-transaction.ts";
import { runLeasesVariable } from "./process-tree.ts";
import type { RunKey } from "./run-plan.ts";
import path from "node:path";

type Env = NodeJS.ProcessEnv;

/** The store or server that we use, and our own environment. */
interface Outer {
  readonly mode: Mode;
  readonly env: Env;
  readonly transaction?: CommandTransaction | undefined;
}

/** Lets `lockd get` and `lockd update` find the store and the main key without flags. */
export function runEnvironment(
  main: AcquireResult,
  leases: readonly AcquireResult[],
  outer: Outer & { readonly acquires: readonly RunKey[] },
): Env {
  const { leaseId, txnId, key, owner, namespace } = main;
  const env = commandEnvironment(outer, [leaseId, ...leases.map((lease) => lease.leaseId)]);
  delete env.LOCKD_CLIENT_LEASE_ID;
  delete env[leasesVariable];
  // `lockd update -k KEY` finds the lease of its key there.
  if (leases.length > 1 || outer.transaction?.clusterId !== undefined) {
    const entries = leases.map((lease, index) => {
      const { on, islandName } = outer.acquires[index] ?? {};
      return leaseEntry(lease, on?.mode, islandName);
    });
    env[leasesVariable] = entries.join(" ");
  }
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

/** Variables of an enclosing lease or message, which must not leak into this message's command. */
const outerNames = [
  "LOCKD_CLIENT_KEY",
  "LOCKD_CLIENT_LEASE",
  "LOCKD_CLIENT_LEASE_ID",
  "LOCKD_CLIENT_FENCING_TOKEN",
  "LOCKD_CLIENT_TXN_ID",
  "LOCKD_TXN_ID",
  ownTxnVariable,
  ownClusterVariable,
  ownKeysVariable,
  ...queuePlaceNames,
];

/**
 * The variables that `lockd dequeue` exports, and a few more. They let `lockd get` and `lockd
 * update` use the message's state, and `lockd acquire` and `lockd enqueue` join its transaction.
 */
export function workEnvironment(delivery: Delivery, payloadPath: string, outer: Outer): Env {
  const { state } = delivery;
  const env = commandEnvironment(outer, [delivery.leaseId]);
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
  const { transaction } = outer;
  if (transaction !== undefined) {
    env[ownTxnVariable] = transaction.txnId;
    env[ownKeysVariable] = transaction.keysFile;
    env.LOCKD_CLIENT_TXN_ID = transaction.txnId;
    if (transaction.clusterId !== undefined) env[ownClusterVariable] = transaction.clusterId;
  }
  if (state === undefined) return env;
  return {
    ...env,
    LOCKD_CLIENT_KEY: stateKeyOf(delivery),
    LOCKD_CLIENT_LEASE: state.leaseId,
    LOCKD_CLIENT_FENCING_TOKEN: String(state.fencingToken),
    LOCKD_CLIENT_TXN_ID: state.txnId,
  };
}

/**
 * Our environment, set up so that `lockd` reaches the same store or server without flags, and
 * marked with the lease ids by which the command's processes are found.
 */
function commandEnvironment({ mode, env, transaction }: Outer, leaseIds: readonly string[]): Env {
  const outer = env[runLeasesVariable]?.split(":") ?? [];
  const marked: Env = {
    ...env,
    ...mode.variables,
    [runLeasesVariable]: [...new Set([...outer, ...leaseIds])].join(":"),
  };
  delete marked[inheritedVariable];
  delete marked.LOCKD_CLIENT_ISLAND;
  // These describe the shell's transaction, which the command does not inherit.
  delete marked[txnIslandsVariable];
  delete marked[txnClusterVariable];
  if (transaction?.clusterId !== undefined) {
    marked[txnIslandsVariable] = "1";
    marked[txnClusterVariable] = transaction.clusterId;
  }
  if (mode.kind === "server") return { ...marked, LOCKD_CLIENT_SERVER: mode.endpoints };
  delete marked.LOCKD_CLIENT_SERVER;
  return { ...marked, LOCKD_STORE: mode.storeUrl, LOCKD_CLIENT_STORE: mode.storeUrl };
}

/** Turns our connection flags into variables, so that the child need not repeat them. */
export function clientEnvironment(flags: ConnectFlags, env: Env): Env {
  const given = { ...env };
  if (flags.config !== undefined) given.LOCKD_CONFIG = path.resolve(flags.config);
  // The target and namespace are passed separately; the context supplies limits and mTLS.
  if (flags.context !== undefined) given.LOCKD_CONTEXT = flags.context;
  if (flags["disable-mtls"] === true) given.LOCKD_CLIENT_DISABLE_MTLS = "1";
  return given;
}
