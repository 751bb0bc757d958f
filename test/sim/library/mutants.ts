/** Rules of the library, each taken away in a copy of its source. */
import path from "node:path";
import { type Patch, patchedCopy, type Sources } from "../patched-source.ts";
import type { Property } from "./oracle.ts";
import type { Plan } from "./plan.ts";
import type { LibraryCode, StageOptions } from "./stage.ts";

export const librarySources: Sources = {
  folder: path.join(import.meta.dirname, "../../../src"),
  roots: [
    "client/client",
    "client/consumers/consumer-group",
    "client/jobs/define-queue",
    "client/transports/http/http-lockd",
    "client/transports/http/call-places",
    "server/server",
    "server/websocket/client-silence",
  ],
  isCopied: (file) =>
    (/^client\/(client$|jobs\/|leases\/|queue\/|consumers\/|txn\/)/.test(file) &&
      // It uses `import.meta`, which a copy lacks.
      file !== "client/queue/extending-thread") ||
    /^client\/transports\/http\/(http-(lockd|queues)|remote-call(er)?|outgoing-call)$/.test(file) ||
    file === "client/transports/http/call-places" ||
    /^client\/retry\/(server-policy|restart-wait|failover|recent-failures)$/.test(file) ||
    /^server\/(server|websocket\/client-silence)$/.test(file) ||
    file === "features/query/client/query-calls",
};

/** The product calls this function only for a server with real listeners. */
const exportStop: Patch = [
  "server/server",
  "async function stopServer",
  "export async function stopServer",
];

let shutdown: Promise<unknown> | undefined;

export async function productShutdown(): Promise<Pick<LibraryCode, "stopServer">> {
  shutdown ??= patchedCopy({ ...librarySources, roots: ["server/server"] }, [exportStop]);
  return (await shutdown) as never;
}

export async function codeOf(patches: readonly Patch[]): Promise<LibraryCode> {
  return (await patchedCopy(librarySources, [exportStop, ...patches])) as never;
}

export interface LibraryMutant {
  readonly name: string;
  /** The check that must notice it. */
  readonly property: Property;
  readonly scenario?: Exclude<StageOptions["scenario"], "outage">;
  /** Chooses the seeds that are searched. Default: all. */
  readonly needs?: (plan: Plan) => boolean;
  /** A seed that once found it, and is tried first. */
  readonly hint?: number;
  readonly patches: readonly Patch[];
}

const lateGrants = "client/leases/late-grants";
const withLease = "client/leases/with-lease";
const batches = "client/queue/batched-enqueues";
const order = "client/queue/enqueue-order";
const shared = "client/queue/shared-requests";
const remoteCall = "client/transports/http/remote-call";

const clientSilence = "server/websocket/client-silence";

const neverLate: Patch = [lateGrants, "clock.monotonicMs() >= (sentAt + sureUntil) / 2", "false"];
const alwaysSure: Patch = [lateGrants, "clock.monotonicMs() < sureUntil", "true"];

const session = "client/leases/session";
const heldLease = "client/leases/held-lease";
const restartWait = "client/retry/restart-wait";

const announces: Patch = ["server/server", " && options.keepsLeases !== true", ""];
const drainSignal = 'this.lease.abort.abort(new ServerDrainingError("server_draining", message));';

const callsKeys = (plan: Plan): boolean => plan.workload === "keys";
const enqueues = (plan: Plan): boolean => ["enqueues", "jobs"].includes(plan.workload);
const losesWrites = (plan: Plan): boolean => plan.losesWrites;
const holdsKeys = (plan: Plan): boolean => plan.workload === "key holders";
const restarts = (plan: Plan): boolean => holdsKeys(plan) && plan.hasOnlyRestarts;
const closes = (plan: Plan): boolean => holdsKeys(plan) && plan.troubles.includes("closed");

const holderMutants: readonly LibraryMutant[] = [
  {
    name: "a server tells holders of a drain that their leases survive",
    property: "quiet drain",
    needs: restarts,
    patches: [announces],
  },
  {
    name: "a restart commits for a holder that has stopped at its signal",
    property: "finished",
    needs: restarts,
    patches: [announces],
  },
  {
    name: "a drain releases a holder's lease",
    property: "own release",
    needs: (plan) => holdsKeys(plan) && plan.announcesDrain,
    patches: [
      [
        session,
        drainSignal,
        `${drainSignal} if (this.#endedBy === "session") this.close().catch(() => {});`,
      ],
    ],
  },
  {
    name: "a drain hides the loss of a holder's lease",
    hint: 485,
    property: "known loss",
    needs: (plan) => holdsKeys(plan) && plan.troubles.includes("evicted"),
    patches: [[heldLease, "this.abort.signal.reason instanceof ServerDrainingError", "false"]],
  },
  {
    name: "close ignores a holder's rollbackOnDispose",
    property: "finished",
    needs: closes,
    patches: [[session, " || this.rollbackOnDispose", ""]],
  },
  {
    name: "a holder's commit succeeds after close has rolled back",
    property: "success",
    needs: closes,
    patches: [[session, "this.#commitAfterClose()", "this.endLease(options)"]],
  },
  {
    name: "a holder's rollback after a disposal is silent",
    property: "late rollback",
    needs: holdsKeys,
    patches: [[session, "this.#warnIfCommitted()", "undefined"]],
  },
  {
    name: "a holder's rollback after its own commit warns",
    property: "late rollback",
    needs: holdsKeys,
    patches: [[session, " && lease.isReleasedUnasked", ""]],
  },
  {
    name: "a disposal after a failed read waits for the restart",
    property: "clean-up",
    needs: (plan) => restarts(plan) && plan.hasPlainReads,
    patches: [["client/leases/release-wait", 'kind === "meant commit"', 'kind !== "rollback"']],
  },
  {
    name: "a nack after a failed read counts",
    property: "attempt",
    needs: (plan) => !holdsKeys(plan) && plan.hasOnlyRestarts && plan.hasPlainReads,
    patches: [["client/queue/send-nack", "if (!counts || ", "if (true || "]],
  },
  {
    name: "a holder waits only 2 s for a restart",
    property: "patience",
    needs: restarts,
    patches: [[restartWait, "+ restartMsMax", "+ 2_000"]],
  },
  {
    name: "a holder's reads do not wait for a restart",
    hint: 230,
    property: "patience",
    needs: restarts,
    patches: [[restartWait, "command !== undefined", "!call.changes"]],
  },
  {
    name: "the holder of a message does not wait for a restart",
    property: "patience",
    needs: (plan) => !holdsKeys(plan) && plan.hasOnlyRestarts,
    patches: [["client/queue/message", "?? (() => this.leftMs())", ""]],
  },
  {
    name: "a holder waits for a restart beyond its timeout",
    property: "progress",
    needs: restarts,
    patches: [[restartWait, " || !hasTimeFor(input, pauseMs)", ""]],
  },
];

export const libraryMutants: readonly LibraryMutant[] = [
  ...holderMutants,
  {
    name: "a release does not say what it expects",
    property: "success",
    needs: losesWrites,
    patches: [["client/leases/release", "lease.confirmedChanges > 0", "false"]],
  },
  {
    name: "a transaction does not say what it expects",
    property: "whole",
    needs: losesWrites,
    patches: [["client/txn/own-txn", "store.expected", "undefined"]],
  },
  {
    name: "work begins under a late grant",
    property: "running lease",
    needs: callsKeys,
    patches: [
      neverLate,
      alwaysSure,
      ["client/leases/confirmed-acquire", "!lease.looksFullyGranted", "false"],
    ],
  },
  {
    name: "a prefetched job begins under a late grant",
    property: "running job",
    needs: enqueues,
    patches: [neverLate, alwaysSure],
  },
  {
    name: "a late renewal confirms a grant",
    property: "running lease",
    needs: callsKeys,
    patches: [alwaysSure],
  },
  {
    name: "a delivery counts as granted when it is read",
    property: "running job",
    needs: enqueues,
    patches: [["client/queue/subscription", "times.earliestMs(delivery)", "clock.monotonicMs()"]],
  },
  {
    name: "work that saves nothing succeeds unchecked",
    property: "sole holder",
    needs: callsKeys,
    patches: [[withLease, "return assertStillHeld(session);", ""]],
  },
  {
    name: "an abort cuts the commit of withLease short",
    hint: 606,
    property: "failure",
    needs: callsKeys,
    patches: [
      [withLease, "{ signal: late }), unknown)", "{ signal }), asUnknown)"],
      ["client/leases/session", "lease.mayHaveCommitted ? asUnknown(error) : error", "error"],
    ],
  },
  {
    name: "an abort or close denies what saveAndRelease has committed",
    property: "failure",
    needs: callsKeys,
    patches: [
      [withLease, "if (lease.isCommitted) return;", ""],
      [withLease, "lease.mayHaveCommitted ? asUnknown(error) : error", "error"],
    ],
  },
  {
    name: "an aborted enqueue denies its effect",
    property: "failure",
    needs: enqueues,
    patches: [
      [
        batches,
        "unknownIfAborted(call, (noted) => this.#batches.alone(message, noted))",
        "this.#batches.alone(message, call)",
      ],
    ],
  },
  {
    name: "an earlier replace can win",
    property: "order",
    needs: enqueues,
    patches: [[order, "if (unique) names.add", "if (false) names.add"]],
  },
  {
    name: "the enqueues of a group overtake each other",
    property: "order",
    needs: enqueues,
    patches: [[order, "if (group) names.add", "if (false) names.add"]],
  },
  {
    name: "an enqueue that gives up its wait lets the next one overtake",
    property: "order",
    needs: enqueues,
    patches: [
      [
        order,
        "entry.hasLeft = true;",
        "entry.hasLeft = true; this.#end(entry.queue, new Set([entry]));",
      ],
    ],
  },
  {
    name: "enqueueMany overtakes gathered enqueues",
    property: "order",
    needs: enqueues,
    patches: [[batches, "if (isShared) this.batcher.flush();", ""]],
  },
  {
    name: "a failed enqueueMany blocks later enqueues",
    property: "progress",
    needs: enqueues,
    patches: [[batches, "for (const { leave } of turns) leave();", ""]],
  },
  {
    name: "enqueues that wait take a round trip each",
    property: "progress",
    scenario: "overlap",
    patches: [[batches, "mayShare ? ", "false ? "]],
  },
  {
    name: "requests for many groups overlap, and each frees only a few enqueues",
    property: "progress",
    scenario: "overlap",
    patches: [[order, "names.size > 1", "false"]],
  },
  {
    name: "the shortest timeout ends a shared request",
    property: "independence",
    scenario: "overlap",
    patches: [[shared, "Math.max(", "Math.min("]],
  },
  {
    name: "a timeout in a shared request denies its effect",
    property: "failure",
    scenario: "overlap",
    patches: [[shared, "member.mayBeStored = true", "member.mayBeStored = false"]],
  },
  {
    name: "close does not wait for enqueues",
    property: "independence",
    scenario: "overlap",
    patches: [["client/client", "enqueued && (await enqueued)", "undefined"]],
  },
  {
    name: "after aborts, calls are sent just before their own",
    property: "progress",
    scenario: "stall",
    patches: [[remoteCall, "isAborted || this.#hasTimedOut", "this.#hasTimedOut"]],
  },
  {
    name: "after timeouts, calls are sent just before their own",
    hint: 14,
    property: "progress",
    scenario: "stall",
    patches: [[remoteCall, "isAborted || this.#hasTimedOut", "isAborted"]],
  },
  {
    name: "a server goes on serving a vanished client",
    property: "progress",
    scenario: "vanish",
    patches: [[clientSilence, "wait.dismiss();", "void wait;"]],
  },
  {
    name: "a subscription stays suspended when its client is back",
    property: "progress",
    scenario: "vanish",
    patches: [[clientSilence, "wait.resume();", "void wait;"]],
  },
  {
    name: "a server notices a vanished client after 45 s",
    property: "progress",
    scenario: "vanish",
    patches: [[clientSilence, "silentChecksMax = 6", "silentChecksMax = 9"]],
  },
  {
    name: "a client that is silent for 20 s loses its place",
    property: "order",
    scenario: "vanish",
    patches: [[clientSilence, "silentChecksMax = 6", "silentChecksMax = 4"]],
  },
  {
    name: "a server does not ping a client that only waits",
    hint: 32,
    property: "order",
    scenario: "vanish",
    patches: [[clientSilence, "> 0) client.ping();", "> 0) void client;"]],
  },
  {
    name: "a refused enqueue fails its whole batch",
    property: "independence",
    needs: enqueues,
    patches: [["client/queue/enqueue-batches", "status < 500 && status !== 429", "false"]],
  },
  {
    name: "a retried enqueue is its own duplicate",
    hint: 117,
    property: "duplicate",
    needs: enqueues,
    patches: [
      [
        "client/transports/http/http-queues",
        "withoutOwnDuplicate(provided, result, repeatedId)",
        "result",
      ],
    ],
  },
];
