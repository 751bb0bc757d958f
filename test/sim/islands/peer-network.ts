/**
 * The network between servers. Each message may be lost, doubled, slow, or arrive long after its
 * sender has given up or died; each direction of each link can be cut.
 */
import { failure, LockdApiError, LockdError } from "../../../src/api/errors.ts";
import type { PlainOperation } from "../../../src/api/operations/operation.ts";
import type { PeerCall, Peers } from "../../../src/features/islands/ports/peers.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { throughJson } from "../../support/island-network.ts";
import type { Server } from "./server.ts";
import type { Stage } from "./stage.ts";

/** Milliseconds that a message takes at most. */
export const lateMsMax = 25_000;

export interface Message {
  readonly from: Server;
  readonly to: Server;
  /** The name of the operation. */
  readonly name: string;
  /** The request as JSON, also in the message that carries its response. */
  readonly request: string;
  readonly isResponse: boolean;
}

/** Holds back the messages that it matches, until it is opened; if it never is, they are lost. */
export interface Gate {
  readonly held: readonly (() => void)[];
  /** Lets later messages pass, and keeps those that it holds. */
  lift(): void;
  open(): void;
}

type Reply = { readonly answer: string } | { readonly error: Error };

const refused = { error: new Error("connection refused") };
const distrusted = { error: new Error("the certificate is revoked", { cause: { by: "them" } }) };

export class PeerNetwork {
  /** Milliseconds that are added to the way of every message. */
  latencyMs = 0;
  readonly #stage: Stage;
  readonly #gates = new Map<(message: Message) => boolean, (() => void)[]>();

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  gate(matches: (message: Message) => boolean): Gate {
    const held: (() => void)[] = [];
    this.#gates.set(matches, held);
    const lift = (): void => void this.#gates.delete(matches);
    const open = (): void => {
      lift();
      for (const send of held.splice(0)) send();
    };
    return { held, lift, open };
  }

  heal(): void {
    this.#gates.clear();
    this.latencyMs = 0;
  }

  /** The peers of a server, until its next crash. */
  peersOf(from: Server, clock: Clock): Peers {
    return {
      call: (endpoint, operation, request, call) =>
        this.#call({ from, clock, endpoint }, operation, JSON.stringify(request), call),
    };
  }

  #call<Request, Result>(
    { from, clock, endpoint }: { from: Server; clock: Clock; endpoint: string },
    operation: PlainOperation<Request, Result>,
    request: string,
    { timeoutMs, signal }: PeerCall,
  ): Promise<Result> {
    const to = this.#stage.servers.find((server) => server.endpoint === endpoint);
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    const end = (reply: Reply): void => {
      timer.cancel();
      signal?.removeEventListener("abort", giveUp);
      if ("error" in reply) reject(reply.error);
      else resolve(JSON.parse(reply.answer));
    };
    const giveUp = (): void => end({ error: new Error("no answer") });
    const timer = clock.schedule(timeoutMs, giveUp);
    if (signal?.aborted === true) {
      giveUp();
      return promise;
    }
    signal?.addEventListener("abort", giveUp, { once: true });
    const { process } = from.node;
    const { life } = process;
    if (to === undefined) {
      this.#stage.scheduler.after(1, () => process.deliver(life, () => end(refused)));
      return promise;
    }
    const message = { from, to, name: operation.name, request, isResponse: false };
    const reply = (answer: Reply): void => {
      const back = { ...message, from: to, to: from, isResponse: true };
      this.#send(back, () => process.deliver(life, () => end(answer)));
    };
    // Either server may have another address or certificate by the time the message arrives.
    const { nodeId, enrolled } = from;
    const arrive = (): void => {
      const { revoked } = to.islandList.current;
      if (to.endpoint !== endpoint || !to.node.process.up || to.isGone) reply(refused);
      else if (enrolled?.presented.some((serial) => revoked.includes(serial))) reply(distrusted);
      else this.#serve({ ...message, nodeId }, operation, reply);
    };
    this.#send(message, arrive);
    if (this.#stage.islandFaults.strikes("peer-doubled")) this.#send(message, arrive);
    return promise;
  }

  #serve<Request, Result>(
    { from, to, name, request, nodeId }: Message & { readonly nodeId: string },
    operation: PlainOperation<Request, Result>,
    reply: (reply: Reply) => void,
  ): void {
    const { process } = to.node;
    const caller = { identity: from.name, nodeId, require: () => {} };
    const run = async (): Promise<Reply> => {
      if (!to.isActive && operation.standby !== true) throw failure("node_passive", "starting");
      const answer = await operation.run(to.node.engine, JSON.parse(request), { caller });
      return { answer: JSON.stringify(throughJson(operation.response, answer)) };
    };
    const failed = (error: unknown): Reply => {
      if (!(error instanceof LockdError)) this.#stage.oracle.crashed(to.name, error);
      return { error: error instanceof LockdApiError ? error : failure("internal_error", "") };
    };
    const note = (answer: Reply): void => {
      const said = "error" in answer ? answer.error.message : answer.answer;
      if (operation.changes && operation.standby !== true) {
        this.#stage.note(`${from.name} > ${to.name} ${name} ${request} => ${said}`);
      }
      reply(answer);
    };
    process.deliver(process.life, () => void run().catch(failed).then(note));
  }

  #send(message: Message, arrive: () => void): void {
    const { scheduler, islandFaults, rng } = this.#stage;
    for (const [matches, held] of this.#gates) {
      if (!matches(message)) continue;
      held.push(() => scheduler.after(rng.between(0.2, 3), arrive));
      return;
    }
    if (islandFaults.strikes("peer-lost")) return;
    let mostMs = islandFaults.strikes("peer-slow") ? 1_000 : 5;
    if (islandFaults.strikes("peer-late")) mostMs = lateMsMax;
    if (message.name === this.#stage.layout.laggard && islandFaults.strikes("laggard")) {
      mostMs = rng.pick([300, 2_000, 6_000]);
    }
    scheduler.after(this.latencyMs + rng.between(0.2, mostMs), arrive);
  }
}
