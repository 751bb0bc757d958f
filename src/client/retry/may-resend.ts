/**
 * The safety rule of retries: whether a request may be sent again without taking effect twice.
 * Policies decide whether another attempt is worthwhile; each of them is bound by this rule.
 */

/**
 * What is known about the effect of a failed attempt.
 * - `not-sent`: no byte of the request has left.
 * - `refused`: lockd has said that it did nothing.
 * - `unknown`: it may have been carried out.
 */
export type AttemptEffect = "not-sent" | "refused" | "unknown";

/**
 * Whether the bytes of a request can be sent again.
 * - `replayable`: any number of times; this includes a request without a body.
 * - `intact`: a stream that is still unread, or so short that a copy was made.
 * - `consumed`: a stream that was read, in part or whole.
 */
export type BodyState = "replayable" | "intact" | "consumed";

export interface ResendInfo {
  /** Carrying the request out twice has the same effect as once. */
  readonly repeatable: boolean;
  readonly body: BodyState;
}

export function mayResend({ repeatable, body }: ResendInfo, effect: AttemptEffect): boolean {
  if (body === "consumed") return false;
  return effect !== "unknown" || repeatable;
}

/** As the operation table says, except that a body which can be read only once is not repeated. */
export function isRepeatable<Request>(
  operation: { readonly repeatable?: (request: Request) => boolean },
  request: Request,
  body?: { readonly replayable: boolean },
): boolean {
  return (operation.repeatable?.(request) ?? true) && body?.replayable !== false;
}
