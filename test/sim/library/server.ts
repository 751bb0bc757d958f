/** A server's end of one call: the product's WebSocket call and routes, on a simulated node. */
import type { IncomingMessage } from "node:http";
import type { AnyPlainOperation } from "../../../src/api/operations/operation.ts";
import type { Packet } from "../../../src/api/websocket/protocol.ts";
import type { Router } from "../../../src/server/router.ts";
import { type CallSession, WebSocketCall } from "../../../src/server/websocket/call.ts";
import { type WebSocketRoute, webSocketRoutes } from "../../../src/server/websocket/routes.ts";
import type { SimNode } from "../node.ts";

const upgrade = { headers: {}, socket: {} } as IncomingMessage;

/** Begins the call in `packet`. `respond` gets the JSON of each packet for the client. */
export function serve(
  node: SimNode,
  [id, name, args, context = {}]: Packet,
  respond: (text: string, isLast: boolean) => void,
): WebSocketCall {
  const session: CallSession = {
    isRetired: false,
    isCongested: false,
    send: (text) => respond(text, false),
    end: (_id, text) => respond(text, true),
    retire() {},
  };
  const router = routerOf(node);
  const call = new WebSocketCall({
    id,
    context: Object(context),
    request: upgrade,
    router,
    session,
  });
  void call.run(routeOf(String(name)), args);
  return call;
}

function routeOf(name: string): WebSocketRoute {
  const route = webSocketRoutes.get(name);
  if (route === undefined) throw new Error(`no WebSocket call is named ${name}`);
  // The route of a nack first waits for a real turn of the event loop, in which virtual time leaps.
  const { run } = route.form.operation as AnyPlainOperation;
  return name.endsWith("nack") ? { ...route, run } : route;
}

/** A router without rights, limits and logs. */
function routerOf({ lockd }: SimNode): Router {
  const router = {
    lockd,
    log: { recordSuccess() {}, recordFailure() {} },
    correlationIdFor: (given: unknown) => given ?? "sim",
    callerOf() {},
    enter() {},
    leave() {},
    runAsOwner: (_observed: unknown, run: () => Promise<void>) => run(),
  };
  return router as never;
}
