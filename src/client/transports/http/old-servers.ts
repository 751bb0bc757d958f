/** How servers of 0.3.0 and earlier refuse what they do not know, and what the client does. */
import { failure, LockdApiError, LockdError } from "../../../api/errors.ts";
import type { Queues } from "../../../api/queues.ts";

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

export function isServerTooOld(error: unknown): error is LockdError {
  return error instanceof LockdError && error.code === "server_too_old";
}
