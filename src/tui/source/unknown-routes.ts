/** Servers of 0.1.0 and other implementations lack some routes. */
import { describeFailure } from "../../platform/text.ts";

export function isUnknownRoute(error: unknown): boolean {
  const codes = ["not_found", "http_404", "http_405", "http_501"];
  return codes.includes(describeFailure(error).code);
}

/** For `catch`: undefined if the server lacks the route. */
export function unlessUnknownRoute(error: unknown): undefined {
  if (!isUnknownRoute(error)) throw error;
}
