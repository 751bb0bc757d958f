/** The rules of the shared log, each taken away, and some bugs that are easy to make besides. */
import path from "node:path";
import type { Patch, Sources } from "../patched-source.ts";
import type { Focus, SetupBug } from "./simulation.ts";

const roots = ["command-writer", "log-requests", "log-standby", "replica", "log-store"];

export const logSources: Sources = {
  folder: path.join(import.meta.dirname, "../../../src/features/shared-log/storage/log"),
  roots: [...roots, "open-handle"],
  isCopied: (file) => !file.includes("/"),
};

export interface LogMutant {
  readonly name: string;
  readonly bug: string;
  /** Where the search begins: a seed that found it. */
  readonly seed: number;
  readonly patches?: readonly Patch[];
  readonly setupBug?: SetupBug;
  readonly focus?: Focus;
}

const create = "const created = await requests.create(name, bytes, signal, when);";
const isTrusted = "at - this.#confirmedAt <";
const failingOver: Focus = { faults: ["upload-slow"], serverShare: 0.3, failsOver: true };
const fallingBehind: Focus = { faults: [], serverShare: 0, hasQuietHost: true };

export const logMutants: readonly LogMutant[] = [
  {
    name: "repeat",
    bug: "each attempt at a number sends a new frame",
    seed: 8,
    patches: [
      [
        "log-handle",
        create,
        `frame.id = requests.ports.random.uuid();
        const created = await requests.create(name, encodeLogFrame(frame), signal);`,
      ],
    ],
  },
  {
    name: "one",
    bug: "a frame is taken as committed as soon as it is sent",
    seed: 1,
    patches: [
      [
        "log-handle",
        create,
        `const sending = requests.create(name, bytes, signal).catch(() => {});
        await Promise.race([sending, requests.ports.pause(100)]);
        const created = { made: true, at: this.#confirmedAt };`,
      ],
    ],
  },
  {
    name: "frameId",
    bug: "a frame is taken for one's own by its writer",
    seed: 43,
    focus: { faults: ["lands-late", "request-lost", "crash"], serverShare: 1 },
    patches: [["log-handle", "frame.id === sent?.id", "frame.writer === sent?.writer"]],
    setupBug: { writesUnderName: true },
  },
  {
    name: "redecide",
    bug: "a batch keeps its result after a lost race",
    seed: 3,
    patches: [["log-writer", "= firstFailingStep(", "= queued.step ??= firstFailingStep("]],
  },
  {
    name: "trust",
    bug: "a handle never becomes stale",
    seed: 18,
    patches: [["log-handle", isTrusted, "0 <"]],
  },
  {
    name: "end",
    bug: "every frame that is read keeps the handle from becoming stale",
    seed: 30,
    focus: { faults: ["link-crawls"], serverShare: 0.3 },
    patches: [["log-handle", isTrusted, "-this.#confirmedAt + (this.#confirmedAt = at) <"]],
  },
  {
    name: "storeClock",
    bug: "staleness is measured by the machine's clock",
    seed: 1,
    focus: { faults: ["clocks-stop"], serverShare: 0 },
    patches: [["log-handle", isTrusted, "this.msSinceTail() <"]],
  },
  {
    name: "newest",
    bug: "a cache is used although a checkpoint is newer",
    seed: 88,
    focus: { faults: ["crash", "lands-late"], serverShare: 0.3 },
    patches: [["open-handle", "Math.max(1, newest)", "1"]],
  },
  {
    name: "sameLine",
    bug: "a cache is used whatever frame the log has at its number",
    seed: 2,
    focus: { faults: ["set-back", "crash"], serverShare: 0.3 },
    patches: [
      ["log-handle", "this.#decode(blob, this.position.number).id !== this.position.id", "false"],
    ],
  },
  {
    name: "oneCommit",
    bug: "a cache saves its records and their number apart",
    seed: 1,
    setupBug: { tearsCaches: true },
  },
  {
    name: "counted",
    bug: "the replica takes a frame's records while it is in flight",
    seed: 3,
    patches: [
      ["log-handle", create, `replica.applyFrame(frame.entries, this.position); ${create}`],
    ],
  },
  {
    name: "keep",
    bug: "garbage collection deletes behind a checkpoint of any age",
    seed: 3,
    patches: [["log-maintenance", "at - written > requests.ports.times.keepMs", "true"]],
  },
  {
    name: "visible",
    bug: "a checkpoint is dated from the beginning of an upload that may take any time",
    seed: 78,
    focus: { faults: ["upload-slow", "listing-lags", "request-slow", "crash"], serverShare: 0.6 },
    setupBug: { hasEndlessUploads: true },
  },
  {
    name: "lastStays",
    bug: "garbage collection also deletes the first retained checkpoint",
    seed: 24,
    patches: [
      [
        "log-maintenance",
        "(number) => number < firstRetained",
        "(number) => number <= firstRetained",
      ],
    ],
  },
  {
    name: "silence",
    bug: "a server claims the log although its owner is not silent",
    seed: 8,
    patches: [["log-standby", "!this.#mayReplace(owned, claim)", "false"]],
  },
  {
    name: "own claim",
    bug: "a restarted server does not recognise its listener",
    seed: 1,
    focus: { faults: ["crash"], serverShare: 1, identity: "listener" },
    patches: [["log-standby", " || hasSameListener", ""]],
  },
  {
    name: "no listener",
    bug: "two servers that cannot identify their listeners are taken for the same",
    seed: 1,
    focus: { faults: ["crash"], serverShare: 1, identity: "nothing" },
    patches: [["log-standby", "listener !== undefined && ", ""]],
  },
  {
    name: "short claim",
    bug: "the owner of a short claim serves reads for as long as it waits for the store",
    seed: 8,
    focus: { faults: ["freeze"], serverShare: 0.6, shortClaim: { claimMs: 1_000, stepMsMax: 100 } },
    patches: [["owner-writer", "readShare * this.#leaseMs", "shortLease.tryMs"]],
  },
  {
    name: "clock step",
    bug: "an owner's reads are relied on although the store's clock has stepped past its claim",
    seed: 2,
    focus: { faults: [], serverShare: 0.6, shortClaim: { claimMs: 1_000, stepMsMax: 1_500 } },
    setupBug: { excusesNobody: true },
  },
  {
    name: "ask",
    bug: "a command serves reads while a server owns the log",
    seed: 18,
    focus: { faults: ["answer-slow"], serverShare: 0.5 },
    patches: [["command-writer", "const owned =", "waiting?.resolve(); const owned ="]],
  },
  {
    name: "deferred",
    bug: "a call that has deferred its poll reads without one",
    seed: 2,
    focus: { faults: [], serverShare: 0 },
    patches: [["command-writer", "this.#deferred.begun += 1;", ""]],
  },
  {
    name: "covered",
    bug: "a frame stands in for the poll of a call that began after it was sent",
    seed: 63,
    focus: { faults: ["answer-slow"], serverShare: 0 },
    patches: [["command-writer", "covered = begun;", "covered = this.#deferred.begun;"]],
  },
  {
    name: "fromBegin",
    bug: "an owner's lease runs from the response to its append",
    seed: 5,
    focus: { faults: ["stalls-in-write"], serverShare: 0.6 },
    patches: [
      [
        "owner-writer",
        "undefined) this.#leaseStart = startedAt",
        "undefined) this.#leaseStart = handle.node.requests.ports.machine.read()",
      ],
    ],
  },
  {
    name: "refusal",
    bug: "an owner reports a conflict without its lease",
    seed: 20,
    focus: { faults: ["sleep"], serverShare: 0.6 },
    patches: [
      ["owner-writer", "!prepared.needsFrame && this.isLeaseValid()", "!prepared.needsFrame"],
    ],
  },
  {
    name: "quiet",
    bug: "an owner goes on reading while its release is in flight",
    seed: 7,
    focus: { faults: ["answer-slow"], serverShare: 0.6 },
    patches: [["owner-writer", "    this.#stopReading();\n", "this.#timer?.cancel();"]],
  },
  {
    name: "afresh",
    bug: "a node that has to open anew says that its last frame is not committed",
    seed: 27,
    patches: [["log-writer", "if (mayHaveCommitted)", "if (false)"]],
  },
  {
    name: "forget",
    bug: "a writer goes on although a frame has a tombstone for its upload",
    seed: 10,
    focus: { faults: [], serverShare: 0 },
    patches: [["log-bodies", "this.#unrecordedUploads().has(idIn(name))", "false"]],
  },
  {
    name: "clocks",
    bug: "an owner's reads are relied on although its clocks stood still",
    seed: 2,
    focus: { faults: ["clocks-stop"], serverShare: 0.6 },
    setupBug: { excusesNobody: true },
  },
  {
    name: "owner stays",
    bug: "an owner keeps what it knows after a frame of somebody else",
    seed: 2,
    focus: { faults: ["sleep"], serverShare: 0.6 },
    patches: [
      ["owner-writer", "throw handle.end(this.#passiveError(`", "void (this.#passiveError(`"],
    ],
  },
  {
    name: "no look",
    bug: "a refused create is taken for a lost race without a poll",
    seed: 2,
    patches: [["log-handle", create, `${create} if (!created.made) return false;`]],
  },
  {
    name: "half a frame",
    bug: "a checkpoint lacks the last entry of its frame",
    seed: 1,
    patches: [
      [
        "replica",
        "(this.position, records)",
        "(this.position, records.filter(({ seq }) => seq < this.position.seq))",
      ],
    ],
  },
  {
    name: "Retry-After",
    bug: "the rest of an owner's lease is computed with the machine's wall clock",
    seed: 8,
    patches: [
      [
        "log-handle",
        "Math.max(0, silentMs)",
        "(this.node.requests.ports.machine.wallMs() - this.#lastFrameWrittenAt)",
      ],
    ],
  },
  {
    name: "sequences",
    bug: "sequence numbers are not assigned again after a lost race",
    seed: 6,
    patches: [
      [
        "log-writer",
        "replica.position.seq",
        "((this.#queued[0] ?? {}).seq ??= replica.position.seq)",
      ],
    ],
  },
  {
    name: "owner's sweep",
    bug: "a command names its upload although a server has owned the store meanwhile",
    seed: 27,
    focus: { faults: [], serverShare: 0.4 },
    patches: [["log-bodies", 'kind === "claim" &&', "false &&"]],
  },
  {
    name: "behind a gap",
    bug: "a frame is written although the store has lost the one before it",
    seed: 1,
    focus: failingOver,
    patches: [["failover-checks", "...stillHas(last), ", ""]],
  },
  {
    name: "diverged",
    bug: "any frame with the right number is taken for one's own last",
    seed: 2,
    focus: failingOver,
    patches: [["failover-checks", "contains: id", 'contains: ""']],
  },
  {
    name: "lost body",
    bug: "a frame refers to a body that the store has lost",
    seed: 21,
    focus: failingOver,
    patches: [["failover-checks", "present: [...this.#parts]", "present: []"]],
  },
  {
    name: "lost checkpoint",
    bug: "a checkpoint holds frames that the store has lost",
    seed: 2,
    focus: failingOver,
    patches: [["log-maintenance", "stillHas(this.#handle.position)", "{}"]],
  },
  {
    name: "skipped deletions",
    bug: "a handle that skips to a checkpoint keeps the records that were deleted",
    seed: 1,
    focus: fallingBehind,
    patches: [["read-checkpoint", ", ...deletions]", "]"]],
  },
  {
    name: "skipped write",
    bug: "a handle that skips to a checkpoint misses the first write after its own frame",
    seed: 2,
    focus: fallingBehind,
    patches: [["read-checkpoint", "seq <= knownSeq", "seq <= knownSeq + 1"]],
  },
  {
    name: "skipped failover",
    bug: "a handle skips to a checkpoint of another history",
    seed: 14,
    focus: { ...fallingBehind, faults: ["stalls-in-skip"], failsOver: true },
    patches: [["read-checkpoint", "got.holds === false", "false"]],
  },
  {
    name: "skipped claim",
    bug: "a handle that has uploaded skips frames, among which is a server's claim",
    seed: 25,
    focus: { ...fallingBehind, serverShare: 1 },
    patches: [["log-bodies", "() => this.#maySkip()", "() => true"]],
  },
  {
    name: "cut tail",
    bug: "a response that ends at its limit is taken for the tail of the log",
    seed: 1,
    focus: { faults: ["tail-cut"], serverShare: 0, failsOver: true },
    patches: [
      [
        "log-requests",
        "return frames;",
        "return [...frames, { at: frames[0].at, blob: undefined }];",
      ],
    ],
  },
  {
    name: "time",
    bug: "a frame is dated by the machine's wall clock",
    seed: 1,
    patches: [["log-handle", "requests.clock.wallMs()", "requests.ports.machine.wallMs()"]],
  },
];
