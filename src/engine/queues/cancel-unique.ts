/**
 * Cancels by unique key: finds the messages that hold the key, and cancels each by its id. So a
 * write that is tried again never takes a newer job with the same key.
 */
import type { ErrorCode } from "../../api/error-registry.ts";
import { failure, LockdApiError } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import type * as api from "../../api/queues.ts";
import { type CancelDependencies, cancelMessage } from "./cancel.ts";
import { checkQueue, checkUnique } from "./requests.ts";
import { holderIds } from "./unique-keys.ts";

/** Look-ups of one call, if the key's messages keep leaving before they can be cancelled. */
const lookupsMax = 8;

/** @throws as cancelMessage, invalid_queue_option */
export async function cancelByKey(
  deps: CancelDependencies,
  request: api.CancelRequest,
  call: LockdCall,
): Promise<api.CancelResult> {
  const { records } = deps;
  const target = checkQueue(request, deps.defaultNamespace);
  const key = checkUnique(request)?.key ?? "";
  if (request.messageId !== undefined) {
    throw failure("invalid_queue_option", "give message_id or unique, not both");
  }
  const name = `${target.namespace}/${target.queue} message with the unique key "${key}"`;
  for (let lookups = 0; lookups < lookupsMax; lookups += 1) {
    const messageIds = await records.change((view) => {
      return { kind: "keep", result: holderIds(records, view, target, key) };
    });
    if (messageIds.length === 0) throw failure("message_not_found", `no ${name}`);
    let result: api.CancelResult | undefined;
    // The successor goes first, or it could start as soon as the other one is gone.
    for (const messageId of messageIds) {
      const successorId = result?.messageId;
      const removed = await cancelMessage(deps, { ...target, messageId }, call).catch(
        (error: unknown) => unlessGone(error, successorId),
      );
      if (removed !== undefined) result = { ...removed, messageId, successorId };
    }
    if (result !== undefined) return result;
  }
  throw failure("cas_mismatch", `the ${name} keeps changing`);
}

/** Throws every other error, and adds what the call has done before it. */
function unlessGone(error: unknown, successorId: string | undefined): undefined {
  if (!(error instanceof LockdApiError)) throw error;
  const { code, detail, outcomeUnknown } = error;
  if (code === "message_not_found" && !outcomeUnknown) return undefined;
  if (successorId === undefined) throw error;
  const text = `${detail}; its successor ${successorId} was cancelled`;
  throw failure(code as ErrorCode, text, { cause: error, outcomeUnknown });
}
