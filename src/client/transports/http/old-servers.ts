/** How older servers refuse what they do not know, and what the client does. */
import { failure, LockdApiError, LockdError } from "../../../api/errors.ts";
import { oldServerReason } from "../../../api/job-outcomes.ts";
import type { AckRequest, Queues } from "../../../api/queues.ts";
import { asUnknown } from "../../calls/outcome.ts";

function tooOld(cause: LockdApiError, what: string): Error {
  const { endpoint, outcomeUnknown } = cause;
  const detail = `this lockd server does not know ${what}; upgrade it`;
  return failure("server_too_old", detail, { cause, endpoint, outcomeUnknown });
}

/** For a request with a new route, field or form. Other errors are thrown as they are. */
export function rethrowForOldServer(error: unknown): never {
  if (!(error instanceof LockdApiError)) throw error;
  const { code, detail } = error;
  const [, field] = (code === "invalid_body" && /unknown field "(\w+)"/.exec(detail)) || [];
  if (field !== undefined) throw tooOld(error, `the option ${field}`);
  // Only an enqueue with a unique key has a media type of its own.
  if (code === "invalid_content_type") throw tooOld(error, "the option unique");
  const [, route] = (code === "not_found" && /^there is no (\/\S+) here/.exec(detail)) || [];
  throw route === undefined ? error : tooOld(error, `the call ${route}`);
}

/** With an old server, an unseen message is deferred. @throws server_too_old for `permanent` */
export function nackOnAnyServer(nack: Queues["nack"]): Queues["nack"] {
  return async (request, call) => {
    try {
      return await nack(request, call);
    } catch (error) {
      if (!(error instanceof LockdApiError) || error.code !== "invalid_nack_intent") throw error;
      if (request.intent === "unseen") return await nack({ ...request, intent: "defer" }, call);
      throw request.intent === "permanent" ? tooOld(error, "permanent failures") : error;
    }
  };
}

/** An old server is not told what the transaction expects, or why a result was dropped. */
export function ackOnAnyServer(ack: Queues["ack"]): Queues["ack"] {
  return withoutRefused("droppedResult", withoutRefused("expected", ack));
}

function withoutRefused(field: keyof AckRequest, ack: Queues["ack"]): Queues["ack"] {
  return (request, call) => {
    if (request[field] === undefined) return ack(request, call);
    return ack(request, call).catch((error: unknown) => {
      const isInvalid = error instanceof LockdApiError && error.code === "invalid_body";
      if (!isInvalid && !isServerTooOld(error)) throw error;
      // Before a failover, a newer server may have applied the ack.
      return ack({ ...request, [field]: undefined }, call).catch((second: unknown) => {
        throw error.outcomeUnknown ? asUnknown(second) : second;
      });
    });
  };
}

/** An old server extends the lease without the progress, and without a dropped result's reason. */
export function extendOnAnyServer(extend: Queues["extend"]): Queues["extend"] {
  return async (request, call) => {
    try {
      return await extend(request, call);
    } catch (error) {
      const { progress, droppedResult, ...known } = request;
      const isNew = progress !== undefined || droppedResult !== undefined;
      if (!isNew || !isServerTooOld(error)) throw error;
      const result = await extend(known, call);
      return progress === undefined ? result : { ...result, droppedProgress: oldServerReason };
    }
  };
}

export function isServerTooOld(error: unknown): error is LockdError {
  return error instanceof LockdError && error.code === "server_too_old";
}
