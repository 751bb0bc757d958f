/** One WebSocket to a server, and the calls that are open on it. */

import type { Socket } from "node:net";
import { type ClientOptions, WebSocket } from "ws";
import { isJsonObject } from "../../../api/json-text.ts";
import { keepsCaseHeader } from "../../../api/operations/keys.ts";
import { isAtLeast, serverVersionMin } from "../../../api/versions.ts";
import {
  gracefulCloseCode,
  type Notice,
  Outbox,
  type Packet,
  packetsIn,
  webSocketProtocol,
} from "../../../api/websocket/protocol.ts";
import { BusyMap } from "../../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import type { AttemptLimits } from "../attempt.ts";
import {
  type CallChannel,
  type OutgoingPacket,
  WebSocketCall,
  type WebSocketOutcome,
} from "./websocket-call.ts";

/** How often a connection is checked for silence. Proxies cut an idle one after a minute. */
const pingMs = 10_000;

/**
 * Consecutive checks without traffic after which the connection ends: with open calls the server is
 * gone, and without them the connection is not needed.
 */
const silentChecksMax = { busy: 3, idle: 5 };

/**
 * Packets that are dispatched in one iteration of the event loop. The calls that they lead to are
 * sent before the next packets are dispatched, so that client and server work in parallel.
 */
const packetsPerTick = 32;

/** With more bytes than this still to be sent, an urgent call is quicker over HTTP. */
const backlogBytesMax = 256 * 1024;

/** More than the longest JSON response. */
const messageBytesMax = 64 * 1024 * 1024;

/** `unneeded`: closed by the client; `retired`: by the server; `lost`: refused, cut or silent. */
export type CloseReason = "unneeded" | "retired" | "lost";

export interface ConnectionDependencies {
  readonly socket: Socket;
  /** The `Host` header and the path of the upgrade. */
  readonly host: string;
  readonly path: string;
  readonly clock: ClientClock;
}

/**
 * A connection is used once, and is in one of these states:
 *
 * - Opening: `#callsMax` is 0 until the server's first notice, which also resolves `opened`.
 * - Usable: it takes calls while fewer than `#callsMax` are open.
 * - Suspect (`#isSuspect`): another connection was lost, or a call was given up with no traffic
 *   from the server since it was sent. It takes no calls. Any message or pong makes it usable
 *   again.
 * - Closing (`#closing`): the client has closed it, it was idle for long, or the server has retired
 *   it. It takes no calls ever again, and ends when only cancelled calls are open.
 * - Ended: the socket has closed, and `ended` has resolved. An error, `destroy` or a server that
 *   stays silent leads here from every state.
 *
 * These always hold:
 *
 * - Call ids only grow, so a late packet is never taken for that of a newer call.
 * - A call stays in `#open` until its last packet arrives or the connection ends, even after it was
 *   cancelled. So the client never counts fewer open calls than the server does.
 * - Packets are dispatched in the order of their arrival. At the end, all that have arrived are
 *   dispatched before the remaining calls are failed.
 * - A usable connection keeps the process alive only while somebody waits for a response.
 */
export class WebSocketConnection implements CallChannel {
  isDraining = false;
  /**
   * Resolves with the server's first notice, or with the reason why the connection ended before.
   */
  readonly opened: Promise<Error | undefined>;
  readonly ended: Promise<CloseReason>;
  readonly #dependencies: ConnectionDependencies;
  readonly #webSocket: WebSocket;
  readonly #outbox = new Outbox((message) => this.#webSocket.send(message));
  readonly #open = new BusyMap<number, WebSocketCall>();
  readonly #cancelled = new Set<number>();
  readonly #opening = Promise.withResolvers<Error | undefined>();
  readonly #end = Promise.withResolvers<CloseReason>();
  #arrived: Packet[] = [];
  #lastId = 0;
  /** The last call that was sent before the most recent traffic from the server. */
  #confirmedId = 0;
  /** The call that has ended last, and when. */
  #endedId = 0;
  #endedMs = -Infinity;
  #callsMax = 0;
  #closing: CloseReason | undefined;
  #isSuspect = false;
  #silentChecks = 0;
  #check: { cancel(): void };
  #cause: Error | undefined;

  constructor(dependencies: ConnectionDependencies) {
    const { socket, host, path, clock } = dependencies;
    this.#dependencies = dependencies;
    this.opened = this.#opening.promise;
    this.ended = this.#end.promise;
    // The socket is ours, and encrypted where it has to be, so the address only names the path.
    this.#webSocket = new WebSocket(`ws://lockd${path}`, webSocketProtocol, {
      createConnection: () => socket,
      headers: { host, [keepsCaseHeader]: "1" },
      perMessageDeflate: false,
      maxPayload: messageBytesMax,
    } as ClientOptions)
      .on("message", (data: Buffer) => this.#read(data.toString()))
      .on("pong", () => this.#onActivity())
      .on("error", (error) => {
        this.#cause ??= error;
      })
      // After an error, responses before the close code may have been lost.
      .on("close", (code) =>
        this.#onClose(code === gracefulCloseCode && this.#cause === undefined),
      );
    this.#check = clock.schedule(pingMs, () => this.#checkSilence());
  }

  get takesCalls(): boolean {
    return this.#isUsable && this.#open.size < this.#callsMax;
  }

  /** True if the connection works, but has as many open calls as the server allows. */
  get isFull(): boolean {
    return this.#isUsable && this.#callsMax > 0 && this.#open.size >= this.#callsMax;
  }

  get #isUsable(): boolean {
    return this.#webSocket.readyState === WebSocket.OPEN && !this.#closing && !this.#isSuspect;
  }

  /** Makes one attempt. Allowed only while `takesCalls` is true. */
  call(packet: OutgoingPacket, limits: AttemptLimits): Promise<WebSocketOutcome> {
    if (limits.signal?.aborted === true) return Promise.reject(limits.signal.reason);
    if (packet.isUrgent && this.#webSocket.bufferedAmount > backlogBytesMax) {
      return Promise.resolve(undefined);
    }
    if (this.#open.size === 0) this.#silentChecks = 0;
    this.#lastId += 1;
    const call = new WebSocketCall(this.#lastId, packet, limits, this);
    this.#open.set(call.id, call);
    this.#outbox.add(`[${call.id},${packet.text}]`);
    this.#dependencies.socket.ref();
    return call.outcome.promise;
  }

  /** Calls queue behind each other on a slow link, which is no silence of the server. */
  advancedMs({ id }: WebSocketCall): number {
    return this.#endedId < id ? this.#endedMs : -Infinity;
  }

  /** Takes no calls until the server has shown that this connection still works. */
  suspect(): void {
    if (this.#webSocket.readyState !== WebSocket.OPEN) return;
    this.#isSuspect = true;
    this.#webSocket.ping();
  }

  cancel({ id }: WebSocketCall): void {
    if (this.#open.get(id) === undefined || this.#cancelled.has(id)) return;
    this.#cancelled.add(id);
    this.#isSuspect ||= id > this.#confirmedId;
    this.#outbox.add(`[${id}]`);
    this.#releaseIfIdle();
  }

  grantCredit({ id }: WebSocketCall, count: number): void {
    this.#outbox.add(`[${id},${count}]`);
  }

  /** Takes no more calls, and ends once nobody waits for a response. */
  close(): void {
    this.#closing ??= "unneeded";
    this.#releaseIfIdle();
  }

  destroy(cause: Error): void {
    this.#cause ??= cause;
    this.#webSocket.terminate();
  }

  #read(text: string): void {
    this.#onActivity();
    const packets = packetsIn(text);
    if (packets === undefined)
      this.destroy(new Error("the server sent something other than packets"));
    const isWorking = this.#arrived.length > 0;
    this.#arrived = this.#arrived.concat(packets ?? []);
    if (!isWorking) this.#dispatch(packetsPerTick);
  }

  #dispatch(count: number): void {
    const packets = this.#arrived.splice(0, count);
    if (this.#arrived.length > 0) setImmediate(() => this.#dispatch(packetsPerTick));
    const endedId = this.#endedId;
    for (const packet of packets) {
      const [id, notice] = packet;
      if (id === 0 && isJsonObject(notice)) this.#onNotice(notice);
      else if (this.#open.get(id)?.take(packet) === true) {
        this.#open.delete(id);
        this.#cancelled.delete(id);
        this.#endedId = id;
      }
    }
    if (this.#endedId !== endedId) this.#endedMs = this.#dependencies.clock.monotonicMs();
    this.#releaseIfIdle();
  }

  #onNotice({ calls_max, version, draining, closing }: Notice): void {
    if (this.#callsMax === 0 && !isAtLeast(String(version), serverVersionMin)) {
      // The calls then go by HTTP, where the server is refused with its version.
      this.destroy(new Error("the server is too old"));
      return;
    }
    this.#callsMax = calls_max ?? this.#callsMax;
    this.isDraining ||= draining === true;
    if (closing === true) this.#closing = "retired";
    this.#opening.resolve(undefined);
  }

  #onActivity(): void {
    this.#confirmedId = this.#lastId;
    this.#isSuspect = false;
    this.#silentChecks = 0;
  }

  /** A connection on which nobody waits does not keep the process alive. */
  #releaseIfIdle(): void {
    if (this.#open.size > this.#cancelled.size) return;
    if (this.#closing === undefined) this.#dependencies.socket.unref();
    else {
      // The server cancels the calls that are still open when the connection closes.
      this.#dependencies.socket.ref();
      this.#webSocket.terminate();
    }
  }

  #checkSilence(): void {
    this.#silentChecks += 1;
    this.#check = this.#dependencies.clock.schedule(pingMs, () => this.#checkSilence());
    if (this.#open.size === 0 && this.#callsMax > 0) {
      if (this.#silentChecks >= silentChecksMax.idle) this.close();
    } else if (this.#silentChecks > silentChecksMax.busy) {
      this.destroy(new Error("the server has stopped responding"));
    } else if (this.#webSocket.readyState === WebSocket.OPEN) this.#webSocket.ping();
  }

  #onClose(isOrderly: boolean): void {
    this.#dispatch(Infinity);
    this.#check.cancel();
    this.#dependencies.socket.destroy();
    const cause = this.#cause ?? new Error("the connection was closed");
    this.#end.resolve(this.#closing ?? "lost");
    for (const call of [...this.#open.values()]) {
      this.#open.delete(call.id);
      call.lose(cause, !isOrderly);
    }
    this.#opening.resolve(cause);
  }
}
