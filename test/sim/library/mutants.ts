/** Rules of the library, each taken away in a copy of its source. */
import path from "node:path";
import { type Patch, patchedCopy, type Sources } from "../patched-source.ts";
import type { Property } from "./oracle.ts";
import type { LibraryCode, StageOptions } from "./stage.ts";

export const librarySources: Sources = {
  folder: path.join(import.meta.dirname, "../../../src"),
  roots: ["client/client", "client/consumers/consumer-group", "client/transports/http/http-lockd"],
  isCopied: (file) =>
    (/^client\/(client$|leases\/|queue\/|consumers\/|txn\/)/.test(file) &&
      // It uses `import.meta`, which a copy lacks.
      file !== "client/queue/extending-thread") ||
    /^client\/transports\/http\/(http-lockd|http-queues|remote-caller|remote-call)$/.test(file) ||
    file === "features/query/client/query-calls",
};

export async function codeOf(patches: readonly Patch[]): Promise<LibraryCode> {
  return (await patchedCopy(librarySources, patches)) as never;
}

export interface LibraryMutant {
  readonly name: string;
  /** The check that must notice it. */
  readonly property: Property;
  readonly scenario?: StageOptions["scenario"];
  readonly patches: readonly Patch[];
}

const lateGrants = "client/leases/late-grants";
const withLease = "client/leases/with-lease";
const batches = "client/queue/batched-enqueues";
const order = "client/queue/enqueue-order";
const shared = "client/queue/shared-requests";
const remoteCall = "client/transports/http/remote-call";

const neverLate: Patch = [lateGrants, "clock.monotonicMs() >= (sentAt + sureUntil) / 2", "false"];
const alwaysSure: Patch = [lateGrants, "clock.monotonicMs() < sureUntil", "true"];

export const libraryMutants: readonly LibraryMutant[] = [
  {
    name: "a release does not say what it expects",
    property: "success",
    patches: [["client/leases/release", "lease.confirmedChanges > 0", "false"]],
  },
  {
    name: "a transaction does not say what it expects",
    property: "whole",
    patches: [["client/txn/own-txn", "store.expected", "undefined"]],
  },
  {
    name: "work begins under a late grant",
    property: "running lease",
    patches: [
      neverLate,
      alwaysSure,
      ["client/leases/confirmed-acquire", "!lease.looksFullyGranted", "false"],
    ],
  },
  {
    name: "a prefetched job begins under a late grant",
    property: "running job",
    patches: [neverLate, alwaysSure],
  },
  {
    name: "a late renewal confirms a grant",
    property: "running lease",
    patches: [alwaysSure],
  },
  {
    name: "a delivery counts as granted when it is read",
    property: "running job",
    patches: [["client/queue/subscription", "times.earliestMs(delivery)", "clock.monotonicMs()"]],
  },
  {
    name: "work that saves nothing succeeds unchecked",
    property: "sole holder",
    patches: [[withLease, "return assertStillHeld(session);", ""]],
  },
  {
    name: "an abort cuts the commit of withLease short",
    property: "failure",
    patches: [
      [withLease, "{ signal: late }), unknown)", "{ signal }), asUnknown)"],
      ["client/leases/session", "lease.mayHaveCommitted ? asUnknown(error) : error", "error"],
    ],
  },
  {
    name: "an abort or close denies what saveAndRelease has committed",
    property: "failure",
    patches: [
      [withLease, "if (lease.isCommitted) return;", ""],
      [withLease, "lease.mayHaveCommitted ? asUnknown(error) : error", "error"],
    ],
  },
  {
    name: "an aborted enqueue denies its effect",
    property: "failure",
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
    patches: [[order, "if (unique) names.add", "if (false) names.add"]],
  },
  {
    name: "the enqueues of a group overtake each other",
    property: "order",
    patches: [[order, "if (group) names.add", "if (false) names.add"]],
  },
  {
    name: "an enqueue that gives up its wait lets the next one overtake",
    property: "order",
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
    patches: [[batches, "if (isShared) this.batcher.flush();", ""]],
  },
  {
    name: "a failed enqueueMany blocks later enqueues",
    property: "progress",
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
    property: "progress",
    scenario: "stall",
    patches: [[remoteCall, "isAborted || this.#hasTimedOut", "isAborted"]],
  },
  {
    name: "a refused enqueue fails its whole batch",
    property: "independence",
    patches: [["client/queue/enqueue-batches", "status < 500 && status !== 429", "false"]],
  },
  {
    name: "a retried enqueue is its own duplicate",
    property: "duplicate",
    patches: [
      [
        "client/transports/http/http-queues",
        "withoutOwnDuplicate(provided, result, repeatedId)",
        "result",
      ],
    ],
  },
];
