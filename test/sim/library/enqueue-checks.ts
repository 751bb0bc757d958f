/**
 * The checks of enqueues. A *line* is the enqueues of one client for one unique key or one group,
 * in the order of their calls.
 */
import type { Call, Oracle } from "./oracle.ts";
import { Aborted } from "./program.ts";

/** `isCalm`: servers, store and network have no faults. */
export function checkEnqueues(oracle: Oracle, isCalm: boolean): void {
  const enqueues = oracle.calls.filter(({ kind }) => kind === "enqueue");
  for (const call of enqueues) {
    checkResult(oracle, call);
    if (isCalm) checkIndependence(oracle, call);
  }
  for (const by of ["unique", "group"] as const) {
    const named = enqueues.filter(({ options }) => options?.[by] !== undefined);
    const lines = Map.groupBy(
      named,
      ({ program, options }) => `${options?.[by]} of ${program.name}`,
    );
    for (const [name, line] of lines) checkOrder(oracle, name, line);
  }
}

/** The position of its effect among all; -1 if it had none. */
function positionOf({ ledger }: Oracle, { mark }: Call): number {
  return ledger.effects.findIndex((effect) => effect.mark === mark);
}

function checkOrder(oracle: Oracle, name: string, line: readonly Call[]): void {
  for (const [at, call] of line.entries()) {
    if (call.heard !== "confirmed") continue;
    if (line.slice(0, at).some(({ error }) => error !== undefined)) {
      oracle.count("enqueues confirmed behind a failed one");
    }
    const later = line.slice(at + 1).filter(({ heard }) => heard === "confirmed");
    if (later.some(({ madeMs }) => madeMs < (call.heardMs ?? 0))) {
      oracle.count("enqueues that overlap in a line");
    }
    const first = later.find((other) => hasOvertaken(oracle, other, call));
    if (first !== undefined) {
      oracle.violate("order", name, `${first.mark} took effect before ${call.mark}`);
    }
  }
}

function hasOvertaken(oracle: Oracle, later: Call, earlier: Call): boolean {
  const position = positionOf(oracle, later);
  const earlierPosition = positionOf(oracle, earlier);
  if (position < 0) return false;
  const [effect, earlierEffect] = [position, earlierPosition].map(
    (at) => oracle.ledger.effects[at],
  );
  if (earlierEffect === undefined) {
    // The earlier call has found its unique key taken. That must not be by the later one.
    return earlier.options?.replace !== true && earlier.result?.messageId === effect?.messageId;
  }
  // A write batch is atomic. Only the messages that it adds to a group have an order within it.
  const isAtOnce = effect?.event === earlierEffect.event && later.options?.replace === true;
  return position < earlierPosition && (!isAtOnce || effect?.messageId === earlierEffect.messageId);
}

function checkResult(oracle: Oracle, call: Call): void {
  const { mark, result, options } = call;
  if (result === undefined) return;
  if (result.replaced === true) oracle.count("replaces");
  const { messageId, duplicate } = result;
  const creation = oracle.ledger.effects.find((effect) => effect.messageId === messageId);
  // Of the replaces in one batch, the store sees only the last payload.
  const sharing = oracle.calls.filter(
    (other) => other.program === call.program && other.result?.messageId === messageId,
  );
  const at = sharing.indexOf(call);
  const isWritten = (other: Call): boolean => positionOf(oracle, other) >= 0;
  const isAddedBefore = sharing.slice(0, at).some((other) => other.result?.duplicate === false);
  if (duplicate && creation?.mark === mark && !isAddedBefore && !hasReplacedUnknown(oracle, call)) {
    oracle.violate("duplicate", mark, "it has added its message, and was called a duplicate");
  }
  const isSpared = options?.replace
    ? sharing.slice(at + 1).some(isWritten) || isReplacedByUnknown(oracle, call)
    : options?.unique && duplicate && creation;
  if (!isWritten(call) && !isSpared) {
    oracle.violate("success", mark, "it was confirmed, but its payload never reached the queue");
  }
}

/** It gave up, its program was killed, or its `enqueueMany` failed at a later message. */
function lacksResult({ heard, result }: Call): boolean {
  return heard !== "failed" && result === undefined;
}

/** An earlier call in the same request may have added the message, and have got no result. */
function hasReplacedUnknown(oracle: Oracle, call: Call): boolean {
  if (call.result?.replaced !== true) return false;
  return oracle.calls.slice(0, oracle.calls.indexOf(call)).some((other) => {
    const overlaps = other.program === call.program && call.madeMs <= (other.heardMs ?? Infinity);
    return overlaps && lacksResult(other) && other.options?.unique === call.options?.unique;
  });
}

/** A later replace in the same request may have got no result. */
function isReplacedByUnknown(oracle: Oracle, call: Call): boolean {
  const later = oracle.calls.slice(oracle.calls.indexOf(call) + 1);
  return later.some((other) => {
    const effect = oracle.ledger.effects[positionOf(oracle, other)];
    const overlaps = other.program === call.program && other.madeMs < (call.heardMs ?? 0);
    return overlaps && lacksResult(other) && effect?.messageId === call.result?.messageId;
  });
}

/** Without faults, an enqueue fails only for a reason of its own. */
function checkIndependence(oracle: Oracle, { mark, error, mayFail, program }: Call): void {
  if (error === undefined || mayFail || error instanceof Aborted) return;
  if (program.closed !== undefined && /client was closed/.test(`${error}`)) return;
  oracle.violate("independence", mark, `it failed without a fault: ${error}`);
}
