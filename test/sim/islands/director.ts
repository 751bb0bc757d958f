/** The steps from which directed runs (`plays.ts`) are written. Servers are named by letters. */
import type { Outcome } from "../../../src/api/islands.ts";
import type { Clients } from "./clients.ts";
import { Departures } from "./departures.ts";
import type { Operator } from "./operator.ts";
import type { Gate, Message } from "./peer-network.ts";
import { endpointOf, type Server } from "./server.ts";
import type { Stage } from "./stage.ts";
import type { Transfer } from "./transfer.ts";

type Match = (message: Message) => boolean;

/** Requests by what they are for; a proposal is a request to accept. */
const kinds = {
  any: () => true,
  poll: ({ name }) => name === "tc.standing",
  book: ({ name }) => name === "tc.book",
  admit: ({ name }) => name === "tc.admit",
  vote: ({ request }) => request.includes('"votes":[{') && !request.includes('"config"'),
  proposal: ({ request }) => /"votes":\[\{"txnId":"\w+","ballot":[^}]*"state"/.test(request),
  next: ({ request }) => request.includes('"next":'),
  successor: ({ request }) => /"next":\{"ballot":[^}]*"state"/.test(request),
  decision: ({ name }) => name === "txn.decide",
  outcome: ({ name, request }) =>
    /^txn\.(commit|rollback)/.test(name) || /"told":\[\{/.test(request),
  membership: ({ name }) => !/^(txn\.|tc\.(standing|book|vote|admit)$)/.test(name),
} satisfies Record<string, Match>;

type Kind = keyof typeof kinds;

/** Virtual milliseconds for which a play waits for something that a correct cluster may refuse. */
const waitMsMax = 40_000;

export class Director {
  readonly stage: Stage;
  readonly clients: Clients;
  readonly operator: Operator;
  readonly departures: Departures;

  constructor(stage: Stage, clients: Clients, operator: Operator) {
    this.stage = stage;
    this.clients = clients;
    this.operator = operator;
    this.departures = new Departures(stage, operator);
  }

  at(name: string): Server {
    const server = this.stage.servers.find((one) => one.name === name);
    if (server === undefined) throw new RangeError(`there is no server ${name}`);
    return server;
  }

  wait(ms: number): Promise<void> {
    return this.stage.scheduler.sleep(ms);
  }

  until(condition: () => boolean): Promise<boolean> {
    return this.stage.until(condition, waitMsMax);
  }

  check(property: string, holds: boolean, otherwise: string): void {
    if (!holds) this.stage.oracle.violate(property, "", otherwise);
  }

  /** Holds back requests from any of the first servers to any of the second. */
  hold(from: string, to: string, kind: Kind = "any"): Gate {
    return this.#gate(from, to, (message) => !message.isResponse && kinds[kind](message));
  }

  holdResponses(from: string, to: string, kind: Kind): Gate {
    return this.#gate(from, to, (message) => message.isResponse && kinds[kind](message));
  }

  /** Nothing gets from this server to those, or back. */
  cut(name: string, others = "abcde"): Gate {
    const joins = (one: Server, other: Server) => one.name === name && others.includes(other.name);
    return this.stage.network.gate(({ from, to }) => joins(from, to) || joins(to, from));
  }

  /** Waits until these servers are in one cluster whose voters have started. */
  async agreed(names: string): Promise<void> {
    const isIn = (name: string): boolean => {
      const { config } = this.at(name).disk.acceptorState ?? {};
      if (config === undefined || [...names].some((one) => !config.islands.includes(one))) {
        return false;
      }
      return config.voters.every((voter) => this.operator.diskOf(voter, config) !== undefined);
    };
    await this.until(() => [...names].every(isIn));
    await this.wait(200);
  }

  /** Starts a server again with another list. */
  rejoin(name: string, list: string): void {
    this.at(name).join = [...list].map(endpointOf);
    this.at(name).reboot(100);
  }

  /** Names the voters at server `name`, and waits until that server votes in the new epoch. */
  async nameVoters(name: string, voters: string): Promise<void> {
    await this.operator.nameVoters(this.at(name), voters);
    await this.until(() => (this.at(name).disk.acceptorState?.votedEpoch ?? 0) > 1);
  }

  /** A transfer from the first of these islands to the last, staged and not ended. */
  async staged(names: string, ttlSeconds = 60, keys = "xy"): Promise<Transfer> {
    const transfer = this.clients.begin();
    transfer.ttlSeconds = ttlSeconds;
    const isWhole =
      (await transfer.enter(this.at(names.charAt(0)), keys.charAt(0), -7)) &&
      (await transfer.enter(this.at(names.slice(-1)), keys.charAt(1), 7));
    if (!isWhole) this.stage.oracle.violate("progress", names, "nothing can be staged");
    return transfer;
  }

  /** The proposer and one more voter accept the outcome; the proposer never learns that. */
  async decideUnnoticed(transfer: Transfer, state: Outcome, [proposer = "", voter = ""]: string) {
    this.cut(proposer, "abcde".replace(voter, ""));
    this.holdResponses(voter, proposer, "proposal");
    void transfer.decide(this.at(proposer), state);
    await this.wait(100);
    this.cut(proposer);
  }

  /** Retries a few times, for voters that are about to start. */
  async decideWithRetries(transfer: Transfer, name: string, state: Outcome): Promise<void> {
    for (let time = 0; time < 5; time += 1) {
      if ((await transfer.decide(this.at(name), state)) !== undefined) return;
      await this.wait(2_000);
    }
  }

  #gate(from: string, to: string, matches: Match): Gate {
    return this.stage.network.gate(
      (one) => from.includes(one.from.name) && to.includes(one.to.name) && matches(one),
    );
  }
}
