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
  if (holder.isReleasedUnasked) {
    oracle.violate("own release", name, "the library released its lease during the work");
  }
  if (holder.isToldOfDrain && !(stage.plan.hasOlderServers && program.isDrainAware)) {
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
  if (error !== undefined || (places.length > 0 && !isCommitted(mark))) {
    oracle.violate("patience", name, `a restart has cost its work: ${error ?? "no commit"}`);
  }
}
