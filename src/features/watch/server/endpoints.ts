import { failure } from "../../../api/errors.ts";
import type { Overview } from "../../../api/observation.ts";
import { observationCalls } from "../../../api/operations/observation.ts";
import {
  jsonOf,
  plainRoute,
  readHead,
  routesOf,
  sendResult,
} from "../../../server/endpoints/from-table.ts";
import type { Exchange } from "../../../server/http/exchange.ts";
import { eventStream } from "../../../server/http/response-streams.ts";

/** Interval of keepalive comments on a change stream; proxies cut idle ones after a minute. */
const changeKeepAliveMs = 15_000;

function sendOverview(exchange: Exchange, result: Overview): void {
  const ha = exchange.haStatus();
  sendResult(exchange, observationCalls.overview, { ...result, mode: "server", ha });
}

/** @throws invalid_observation */
function checkLimit({ query }: Exchange): void {
  const text = query.get("limit");
  if (text === undefined || /^\d{1,9}$/.test(text)) return;
  throw failure("invalid_observation", `the limit "${text.slice(0, 40)}" is not a whole number`);
}

/** The stream ends when the client disconnects or half-closes, and when the server drains. */
async function changes(exchange: Exchange): Promise<void> {
  exchange.request.resume();
  const head = readHead(observationCalls.changes, exchange);
  // A browser's EventSource sends this header when it reconnects; it is newer than the URL.
  const request = { ...head, after: exchange.header("last-event-id") ?? head.after };
  const { observation } = exchange.lockdFor(observationCalls.changes, request);
  const stream = await observation.changes(request, exchange.endless);
  const events = eventStream(exchange, changeKeepAliveMs);
  try {
    for await (const change of stream) {
      await events.send(change.id, change.kind, jsonOf(observationCalls.changes, change));
    }
    events.end();
  } finally {
    events.stop();
    await stream.close();
  }
}

export const observationRoutes = routesOf(observationCalls, [
  plainRoute(observationCalls.overview, { first: checkLimit, send: sendOverview }),
  plainRoute(observationCalls.names, { first: checkLimit }),
  plainRoute(observationCalls.messages, { first: checkLimit }),
  { operation: observationCalls.changes, run: changes },
]);
