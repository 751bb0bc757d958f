import { NodePassiveError } from "../../../api/errors.ts";
import { ownerPath } from "../../../api/owner-path.ts";
import type { ExchangeFault } from "./exchange.ts";
import type { Outcome } from "./failover.ts";
import type { NamedOwner } from "./http-options.ts";
import { errorOfAnswer } from "./response-error.ts";

/**
 * The fault that an answer amounts to if it is from another server, or from the owner after it has
 * lost the store; its cause is then a `NodePassiveError`. Nothing was done in either case.
 */
export function notTheOwner(outcome: Outcome, { writer }: NamedOwner): ExchangeFault | undefined {
  if ("kind" in outcome || (outcome.status !== 404 && outcome.status !== 503)) return undefined;
  const body = outcome.body instanceof Uint8Array ? outcome.body : new Uint8Array(0);
  const error = errorOfAnswer({ ...outcome, body }, {});
  const isOther = error.code === "http_404" || error.detail.includes(ownerPath(writer));
  if (!isOther && !(error instanceof NodePassiveError)) return undefined;
  const cause = isOther ? new Error("another server answers at this address") : error;
  return { kind: "fault", sent: false, reason: "connection", cause };
}
