/**
 * Simulated connections in place of the library's sockets. Everything above them is the product:
 * the packets, the timeouts, the choice of endpoints, and the retries.
 */
import type { Packet } from "../../../src/api/websocket/protocol.ts";
import { type AttemptLimits, unsentFault } from "../../../src/client/transports/attempt.ts";
import { Connections } from "../../../src/client/transports/http/connections.ts";
import type { Endpoint } from "../../../src/client/transports/http/endpoints.ts";
import type {
  RequestDispatcher,
  ResponseHandler,
} from "../../../src/client/transports/http/http-transport.ts";
import {
  type CallChannel,
  type OutgoingPacket,
  WebSocketCall,
  type WebSocketOutcome,
} from "../../../src/client/transports/websocket/websocket-call.ts";
import type { SimNode } from "../node.ts";
import { replaced } from "../replaced.ts";
import { Connection } from "./network.ts";
import type { Program } from "./program.ts";
import { serve } from "./server.ts";
import type { Stage } from "./stage.ts";

/** Characters of a packet that the trace shows. */
const shownMax = 600;

/** The connections of one program to one server. */
export class Sockets {
  readonly url: string;
  /** `cut off`: connections are refused. `standby`: calls are, with `node_passive`. */
  state: "serving" | "cut off" | "standby" = "serving";
  /** The calls that are open at the server. */
  readonly served = new Set<ReturnType<typeof serve>>();
  /** How many packets the server has read. */
  packetsRead = 0;
  readonly #stage: Stage;
  readonly #program: Program;
  readonly #node: SimNode;
  /** The calls that somebody waits for. */
  readonly #awaited = new Map<WebSocketCall, Connection>();
  readonly #dismissed = new WeakSet<OutgoingPacket>();
  #onIdle: (() => void) | undefined;

  constructor(stage: Stage, program: Program, node: SimNode, port: number) {
    this.url = `http://${node.name}.${program.name}:${port}`;
    this.#stage = stage;
    this.#program = program;
    this.#node = node;
    stage.sockets.set(this.url, this);
  }

  async call(packet: OutgoingPacket, limits: AttemptLimits): Promise<WebSocketOutcome> {
    limits.signal?.throwIfAborted();
    this.#program.beforeRequest(packet.text.slice(1, packet.text.indexOf('"', 1)));
    if (!this.#isListening || !this.#program.isAlive) {
      await this.#program.sleep(1);
      return unsentFault(new Error("the connection was refused"));
    }
    const outcome = await this.#begin(packet, limits).outcome.promise;
    // The same packet stands in for the request over HTTP with which a dismissed wait goes on.
    if (outcome === undefined && this.#dismissed.delete(packet)) {
      return await this.call(packet, limits);
    }
    // The product would repeat a read over HTTP; here its retry policy decides.
    const cause = new Error("the connection was closed");
    return outcome ?? { kind: "fault", sent: true, reason: "connection", cause };
  }

  /** Responds to a probe, the only request that goes by HTTP. */
  probe(handler: ResponseHandler): void {
    const controller = { abort() {}, pause() {}, resume() {} };
    const fail = (): void => handler.onResponseError(controller, new Error("no connection"));
    if (!this.#isListening) {
      this.#program.clock.schedule(1, fail);
      return;
    }
    const connection = new Connection(this.#stage.network, this.#program.process, this.#node);
    connection.onLost = fail;
    handler.onRequestStart(controller);
    connection.toServer(() => {
      const refusal = this.state === "standby" ? '{"error":"node_passive"}' : "";
      connection.toClient(() => {
        const headers = { "content-length": `${refusal.length}` };
        handler.onResponseStart(controller, refusal === "" ? 200 : 503, headers);
        if (refusal !== "") handler.onResponseData(controller, Buffer.from(refusal));
        handler.onResponseEnd(controller);
      });
      connection.close();
    });
  }

  /** Resolves when nobody waits for a response any more. */
  async drain(): Promise<void> {
    if (this.#awaited.size > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve));
  }

  destroy(): void {
    for (const [call, connection] of this.#awaited) {
      connection.break();
      this.#forget(call);
      call.lose(new Error("the client was closed"), true);
    }
  }

  /** Resets the open connections, and refuses new ones. */
  cutOff(): void {
    this.state = "cut off";
    for (const connection of this.#awaited.values()) connection.break();
  }

  get #isListening(): boolean {
    return this.state !== "cut off" && this.#stage.isListening(this.#node);
  }

  #forget(call: WebSocketCall): void {
    this.#awaited.delete(call);
    if (this.#awaited.size === 0) this.#onIdle?.();
  }

  #begin(packet: OutgoingPacket, limits: AttemptLimits): WebSocketCall {
    const stage = this.#stage;
    const program = this.#program;
    const node = this.#node;
    const life = stage.lifeOf(node);
    const wasStopping = life.isStopping;
    const request: Packet = JSON.parse(`[${stage.nextNumber()},${packet.text}]`);
    const id = request[0];
    const name = String(request[1]);
    const connection = new Connection(stage.network, program.process, node);
    let served: ReturnType<typeof serve> | undefined;
    let isDraining = false;
    life.accept(connection, () => served?.addWindow(0));
    const toServer = (arrive: () => void): void =>
      connection.toServer(() => {
        this.packetsRead += 1;
        arrive();
      });
    const channel: CallChannel = {
      get isDraining() {
        return isDraining;
      },
      advancedMs: () => Number.NEGATIVE_INFINITY,
      cancel: () => {
        stage.note(`${program.name} cancels #${id}`);
        toServer(() => served?.cancel());
        this.#forget(call);
      },
      grantCredit: (_call, count) => toServer(() => served?.addWindow(count)),
    };
    const call = new WebSocketCall(id, packet, limits, channel);
    const respond = (text: string, isLast: boolean): void => {
      stage.note(`${node.name} responds to #${id}`, text.slice(0, shownMax));
      if (text.includes('"internal_error"')) stage.oracle.crashed(text);
      if (text.includes('"use_http"')) {
        // A subscriber would stay on HTTP, where a server cannot tell that it is silent.
        if (name.startsWith("queue.subscribe") && text.includes("silent"))
          stage.oracle.crashed(text);
        this.#dismissed.add(packet);
      }
      if (isLast && served !== undefined) this.served.delete(served);
      const isGrant = name === "acquire" && text.includes('"lease_id"');
      if (isGrant && wasStopping) stage.oracle.count("keys granted during a drain");
      const { announcesDrain } = life;
      const arrive = (): void => {
        isDraining = announcesDrain;
        stage.note(`${program.name} reads #${id}`);
        const response: Packet = JSON.parse(text);
        stage.oracle.onResponse(name, response);
        if (this.#awaited.has(call)) stage.oracle.onAwaitedResponse(request, response);
        if (call.take(response)) this.#forget(call);
      };
      connection.toClient(arrive, () => program.onStep(name, "response"));
      if (isLast) connection.close();
    };
    connection.onClientGone = () => served?.cancel();
    connection.onLost = () => {
      stage.note(`${program.name} loses #${id}`);
      this.#forget(call);
      call.lose(new Error("the connection was reset"), true);
    };
    this.#awaited.set(call, connection);
    stage.oracle.onRequest(request);
    stage.note(`${program.name} sends #${id} ${name} to ${node.name}`, shown(packet.text));
    toServer(() => {
      served = serve({ node, life, isStandby: this.state === "standby" }, request, respond);
      this.served.add(served);
    });
    program.onStep(name, "call");
    return call;
  }
}

function shown(text: string): string {
  return text.slice(text.indexOf(",") + 1, shownMax);
}

/** Leads the connections of all clients to the stage's sockets. The result undoes that. */
export function replaceSockets(stage: Stage): () => void {
  const { prototype } = stage.code.Connections ?? Connections;
  const used = new WeakMap<Connections, Set<Sockets>>();
  const socketsTo = (connections: Connections, { url }: Endpoint): Sockets => {
    const sockets = stage.sockets.get(url) as Sockets;
    used.set(connections, (used.get(connections) ?? new Set<Sockets>()).add(sockets));
    return sockets;
  };
  const members: Pick<Connections, "webSocketTo" | "to" | "drain" | "destroy"> = {
    webSocketTo(this: Connections, endpoint) {
      return { ready: socketsTo(this, endpoint) } as never;
    },
    async to(this: Connections, endpoint) {
      const dispatch: RequestDispatcher["dispatch"] = ({ path }, handler) => {
        if (!path.startsWith("/readyz")) stage.oracle.crashed(`${path} goes by HTTP`);
        socketsTo(this, endpoint).probe(handler);
      };
      return { dispatch } as RequestDispatcher;
    },
    async drain(this: Connections) {
      for (const sockets of used.get(this) ?? []) await sockets.drain();
    },
    async destroy(this: Connections) {
      for (const sockets of used.get(this) ?? []) sockets.destroy();
    },
  };
  const restores = Object.entries(members).map(([name, member]) =>
    replaced(prototype, name as never, () => member as never),
  );
  return () => {
    for (const restore of restores) restore();
  };
}
