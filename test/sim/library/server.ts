/** A server's end of one call: the product's WebSocket call and routes, on a simulated node. */
import type { IncomingMessage } from "node:http";
import { failure } from "../../../src/api/errors.ts";
import type { LockdCall, MutateRequest } from "../../../src/api/lockd.ts";
import type { AnyPlainOperation } from "../../../src/api/operations/operation.ts";
import type { Packet } from "../../../src/api/websocket/protocol.ts";
import { Engine } from "../../../src/engine/engine.ts";
import * as lql from "../../../src/features/query/engine/lql.ts";
import { StateMutator } from "../../../src/features/query/engine/state-mutator.ts";
import type { Router } from "../../../src/server/router.ts";
import { type CallSession, WebSocketCall } from "../../../src/server/websocket/call.ts";
import { type WebSocketRoute, webSocketRoutes } from "../../../src/server/websocket/routes.ts";
import type { SimNode } from "../node.ts";
import type { ServerLife } from "./shutdown.ts";

const upgrade = { headers: {}, socket: {} } as IncomingMessage;

/** The product imports LQL at its first mutation, and virtual time would leap meanwhile. */
export class EngineWithLql extends Engine {
  #mutator: StateMutator | undefined;

  override mutate(request: MutateRequest, call: LockdCall = {}) {
    const { deps } = this;
    this.#mutator ??= new StateMutator({ ...deps, writer: deps.writer(), lql: async () => lql });
    return this.#mutator.mutate(request, call);
  }
}

interface Server {
  readonly node: SimNode;
  readonly life: ServerLife;
  readonly isStandby: boolean;
}

/** Begins the call in `packet`. `respond` gets the JSON of each packet for the client. */
export function serve(
  { node, life, isStandby }: Server,
  [id, name, args, context = {}]: Packet,
  respond: (text: string, isLast: boolean) => void,
): WebSocketCall {
  const session: CallSession = {
    get isRetired() {
      return !life.isListening;
    },
    isCongested: false,
    send: (text) => respond(text, false),
    end: (_id, text) => respond(text, true),
    retire() {},
  };
  const router = routerOf(node, isStandby);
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
function routerOf({ lockd, clock }: SimNode, isStandby: boolean): Router {
  const router = {
    lockd,
    clock,
    log: { recordSuccess() {}, recordFailure() {} },
    correlationIdFor: (given: unknown) => given ?? "sim",
    callerOf() {},
    enter() {},
    leave() {},
    runAsOwner(_observed: unknown, run: () => Promise<void>) {
      if (isStandby) throw failure("node_passive", "a standby", { retryAfterMs: 1_000 });
      return run();
    },
  };
  return router as never;
}
