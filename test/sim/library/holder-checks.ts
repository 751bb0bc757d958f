/** The checks of holders: only the holder commits, and a planned restart decides nothing for it. */
import type { Packet } from "../../../src/api/websocket/protocol.ts";
import { draftOf, type Holder } from "./holder.ts";
import { WorkFailed } from "./key-calls.ts";
import type { Oracle } from "./oracle.ts";
import { Aborted } from "./program.ts";

const lostCodes = ["lease_required", "lease_expired", "fencing_mismatch"];

/** The holder that is at work under the lease which a request names. */
function holderOf({ holders }: Oracle, [, , args]: Packet): Holder | undefined {
  return holders.find(({ leases }) =>
    leases.some(({ leaseId }) => leaseId === Object(args).lease_id),
  );
}

export function noteRelease(oracle: Oracle, request: Packet): void {
  const holder = request[1] === "release" ? holderOf(oracle, request) : undefined;
  if (holder === undefined || holder.program.releasesSessions) return;
  // A transaction does not wait for its body when its caller aborts it.
  const isAborted = holder.callerSignal.aborted && Object(request[2]).rollback === true;
  holder.isReleasedUnasked ||=
    !isAborted || !["transaction", "txDequeue"].includes(holder.call.kind);
}

/** A plain commit that is sent later than this after its work has failed has waited. */
const promptMs = 5;

/** Only where nothing but restarts happens is a clean-up known to follow its failure at once. */
export function noteCleanUp(oracle: Oracle, [, name, args]: Packet): void {
  const { lease_id: leaseId, rollback, intent = "failure" } = Object(args);
  const holder = oracle.holders.find(({ leaseIds }) => leaseIds.has(leaseId));
  if (holder?.cutOffMs === undefined || !holder.stage.plan.hasOnlyRestarts) return;
  const isLate = holder.stage.scheduler.now > holder.cutOffMs + promptMs;
  holder.isCommittedLate ||= name === "release" && rollback !== true && isLate;
  holder.isFailureCounted ||= name === "queue.nack" && intent === "failure";
  if (name === "queue.nack" && intent === "defer") oracle.count("deferrals after a failed call");
}

/** For a response that the library still waits for. */
export function noteLoss(oracle: Oracle, request: Packet, [, , error]: Packet): void {
  const holder = lostCodes.includes(Object(error).error) ? holderOf(oracle, request) : undefined;
  if (holder !== undefined) holder.isLossKnown = true;
}

export function checkHolder(oracle: Oracle, holder: Holder): void {
  const { call, program, stage } = holder;
  const { kind, mark, heard, error, places } = call;
  const name = `${kind} ${mark}`;
  const isCommitted = (wanted: string): boolean =>
    oracle.ledger.effects.some((effect) => effect.mark === wanted);
  if (kind !== "modify" && kind !== "enqueue" && isCommitted(mark)) {
    oracle.count(`commits by ${kind}`);
  }
  if (isCommitted(draftOf(mark))) {
    if (holder.isExcused) oracle.count("halves committed as documented");
    else oracle.violate("finished", name, "half of its work is committed");
  }
  if (holder.isCommittedLate && isCommitted(draftOf(mark))) {
    oracle.violate("clean-up", name, "its clean-up waited for the restart, and committed half");
  }
  if (holder.isFailureCounted) oracle.violate("attempt", name, "a restart has cost it an attempt");
  if (holder.isReleasedUnasked) {
    oracle.violate("own release", name, "the library released its lease during the work");
  }
  if (holder.isToldOfDrain && !(stage.plan.announcesDrain && program.isDrainAware)) {
    oracle.violate("quiet drain", name, "a drain aborted its signal, although the lease survives");
  }
  if (holder.isLossKnown && holder.isToldOfDrain) oracle.count("losses after a drain");
  // A renewal is refused, too, if the closing client has just committed.
  const isEndedByClose = program.releasesSessions && holder.commitsAtClose && isCommitted(mark);
  if (holder.isLossKnown && heard === "confirmed" && !isEndedByClose) {
    oracle.violate("known loss", name, "it succeeded after a server had refused its lease");
  }
  const hasGivenUp = error instanceof WorkFailed || error instanceof Aborted;
  if (!stage.plan.hasOnlyRestarts || !holder.hasBegun || hasGivenUp) return;
  // A plain commit does not wait after the failure of another call of its client.
  const isPlain = holder.commitsAtClose || kind === "attachSession";
  if (holder.hasFailedRead || (isPlain && program.hasFailedRead)) return;
  if (error !== undefined || (places.length > 0 && !isCommitted(mark))) {
    oracle.violate("patience", name, `a restart has cost its work: ${error ?? "no commit"}`);
  }
}
