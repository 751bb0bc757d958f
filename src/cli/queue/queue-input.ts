/** Queue and delivery of a command: flags, then the environment that dequeue exported. */

import type { AckRequest, DequeueRequest, QueueAddress } from "../../api/queues.ts";
import { UsageError } from "../../api/usage-error.ts";
import { defaultOwner } from "../../client/calls/call-options.ts";
import { firstGiven, parseDuration, parseWhole } from "../../platform/values.ts";
import { Flags, optionalArg, type ParsedFlags } from "../flags.ts";

export const queueArgs = { queue: optionalArg("the queue") };

export const queueFlags = {
  queue: Flags.string({
    char: "q",
    description: "the queue, also as the first argument [env: LOCKD_QUEUE_NAME]",
  }),
  namespace: Flags.string({
    char: "n",
    description:
      "namespace; default: that of the store or server " +
      "[env: LOCKD_QUEUE_NAMESPACE, LOCKD_CLIENT_NAMESPACE]",
  }),
} as const;

/** For commands that take no queue from the environment. */
export const namedQueueFlags = {
  ...queueFlags,
  queue: Flags.string({ char: "q", description: "the queue, also as the first argument" }),
} as const;

/** Identity of one delivery; dequeue prints these. */
export const deliveryFlags = {
  ...queueFlags,
  message: Flags.string({ description: "message id, a UUIDv7 [env: LOCKD_QUEUE_MESSAGE_ID]" }),
  lease: Flags.string({ description: "lease id, an xid [env: LOCKD_QUEUE_LEASE]" }),
  "meta-etag": Flags.string({
    description: "etag of the message record [env: LOCKD_QUEUE_META_ETAG]",
  }),
  "fencing-token": Flags.string({
    description: "fencing token, an integer > 0 [env: LOCKD_QUEUE_FENCING_TOKEN]",
  }),
  "state-lease": Flags.string({
    description: "lease id of the message's state, an xid [env: LOCKD_QUEUE_STATE_LEASE]",
  }),
  "state-fencing-token": Flags.string({
    description: "fencing token of the message's state [env: LOCKD_QUEUE_STATE_FENCING_TOKEN]",
  }),
  "txn-id": Flags.string({ description: "transaction id, an xid [env: LOCKD_QUEUE_TXN_ID]" }),
} as const;

/** Flags of the commands that dequeue messages. */
export const dequeueFlags = {
  ...queueFlags,
  owner: Flags.string({ description: "consumer's name; default <hostname>-<pid>" }),
  visibility: Flags.string({
    description: "lease time of a message; default the producer's, else 30s",
  }),
  stateful: Flags.boolean({ description: "also lease the message's state, a JSON document" }),
} as const;

type Env = NodeJS.ProcessEnv;

export function queueNamespace(
  { namespace }: Pick<ParsedFlags<typeof queueFlags>, "namespace">,
  env: Env,
): string | undefined {
  return firstGiven(namespace, env.LOCKD_QUEUE_NAMESPACE, env.LOCKD_CLIENT_NAMESPACE);
}

/** @throws UsageError when no queue is given anywhere, or two different ones are */
export function queueInput(
  flags: ParsedFlags<typeof queueFlags>,
  argument: string | undefined,
  env: Env,
): QueueAddress & { readonly queue: string } {
  const queue = firstGiven(argument, flags.queue, env.LOCKD_QUEUE_NAME);
  if (argument !== undefined && flags.queue !== undefined && argument !== flags.queue) {
    throw new UsageError(`the queue is given twice: ${argument} and --queue ${flags.queue}`);
  }
  if (queue === undefined) {
    throw new UsageError("--queue is required (or set LOCKD_QUEUE_NAME)");
  }
  return { queue, namespace: queueNamespace(flags, env) };
}

/**
 * Like {@link queueInput}, but ignores `LOCKD_QUEUE_NAME`: a script that handles a message from one
 * queue usually enqueues into a different one.
 */
export function namedQueue(
  flags: ParsedFlags<typeof queueFlags>,
  argument: string | undefined,
  env: Env,
) {
  if (firstGiven(argument, flags.queue) === undefined) {
    throw new UsageError("--queue is required; write for example lockd enqueue -q jobs");
  }
  return queueInput(flags, argument, env);
}

/** For a command whose arguments go on after the queue; `--queue` takes the place of the first. */
export function queueAndRest(
  flags: ParsedFlags<typeof queueFlags>,
  words: readonly string[],
  env: Env,
) {
  const hasQueue = flags.queue === undefined || flags.queue === words[0];
  if (flags.queue === undefined && words.length === 0) {
    throw new UsageError("QUEUE is missing: name it as the first argument, or with -q");
  }
  const address = queueInput(flags, hasQueue ? words[0] : undefined, env);
  return { address, rest: words.slice(hasQueue ? 1 : 0) };
}

/** Builds the dequeue request. @throws UsageError */
export function dequeueInput(
  flags: ParsedFlags<typeof dequeueFlags>,
  argument: string | undefined,
  env: Env,
): DequeueRequest {
  return {
    ...queueInput(flags, argument, env),
    owner: firstGiven(flags.owner) ?? defaultOwner(),
    visibilityTimeoutSeconds: secondsInput(flags.visibility, "--visibility"),
    withState: flags.stateful,
  };
}

/** @throws UsageError naming the flag and the variable of a missing value */
export function deliveryInput(
  flags: ParsedFlags<typeof deliveryFlags> & { readonly "state-etag"?: string | undefined },
  env: Env,
  argument?: string,
): AckRequest {
  const provided = (flag: keyof typeof flags, variable: string): string | undefined =>
    firstGiven(flags[flag], env[`LOCKD_QUEUE_${variable}`]);
  const required = (flag: keyof typeof flags, variable: string): string => {
    const value = provided(flag, variable);
    if (value !== undefined) return value;
    const first = 'take a message first with eval "$(lockd dequeue QUEUE)"';
    throw new UsageError(`--${flag} is required (or set LOCKD_QUEUE_${variable}): ${first}`);
  };
  const stateLeaseId = provided("state-lease", "STATE_LEASE");
  const token = (flag: "fencing-token" | "state-fencing-token", variable: string): number =>
    parseWhole(required(flag, variable), `--${flag}`, 1);
  return {
    queue: argument ? queueInput(flags, argument, env).queue : required("queue", "NAME"),
    namespace: queueNamespace(flags, env),
    messageId: required("message", "MESSAGE_ID"),
    leaseId: required("lease", "LEASE"),
    metaEtag: required("meta-etag", "META_ETAG"),
    fencingToken: token("fencing-token", "FENCING_TOKEN"),
    txnId: provided("txn-id", "TXN_ID"),
    stateLeaseId,
    stateFencingToken:
      stateLeaseId === undefined ? undefined : token("state-fencing-token", "STATE_FENCING_TOKEN"),
    stateEtag: stateLeaseId === undefined ? undefined : provided("state-etag", "STATE_ETAG"),
  };
}

/** Whole seconds of a duration, rounded up so that nothing is shortened. @throws UsageError */
export function secondsInput(text: string | undefined, what: string): number | undefined {
  return text === undefined ? undefined : Math.ceil(parseDuration(text, what) / 1000);
}

/** @throws UsageError */
export function wholeInput(
  text: string | undefined,
  what: string,
  min: number,
): number | undefined {
  return text === undefined ? undefined : parseWhole(text, what, min);
}
