import type { HttpRequest } from "../http-messages.ts";

/** Marks a request that a passive server has handed on. */
export const forwardedHeader = "x-lockd-forwarded";

/** The certificate of the caller behind such a request: DER in base64. */
export const callerHeader = "x-lockd-caller";

/** The intermediate certificates that the caller presented, in the same form, with commas. */
export const callerChainHeader = "x-lockd-caller-chain";

export function isForwarded({ headers }: HttpRequest): boolean {
  return headers[forwardedHeader] !== undefined || headers[callerHeader] !== undefined;
}
