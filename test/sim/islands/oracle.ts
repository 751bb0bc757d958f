/** Sees every answer and every durable write, and holds them against each other as they happen. */
import type { Outcome, TxnVote, VoterConfig } from "../../../src/api/islands.ts";
import { isYes } from "../../../src/engine/consensus/ballots.ts";
import { isOlder } from "../../../src/engine/consensus/txn-ids.ts";
import { isVoting, majorityOf } from "../../../src/engine/consensus/voters.ts";
import type { TxnRecord } from "../../../src/engine/transactions/txn-record.ts";
import type { Violation } from "../violation.ts";
import type { Disk } from "./disk.ts";
import type { Stage } from "./stage.ts";

interface Saying {
  readonly state: Outcome;
  readonly by: string;
  readonly how: string;
}

/** A saying of a store, with the number of times that its server had lost data by then. */
interface Said extends Saying {
  readonly losses: number | undefined;
}

export class Oracle {
  readonly violations: Violation[] = [];
  readonly #stage: Stage;
  readonly #said = new Map<string, Said[]>();
  /** Store ids, by cluster, epoch, transaction, ballot and state. */
  readonly #acceptors = new Map<string, Set<string>>();
  /** By cluster and epoch. */
  readonly #configs = new Map<string, string>();
  /** Names of islands and ids of clusters that belong together share a set. */
  readonly #together = new Map<string, Set<string>>();

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  get configs(): number {
    return this.#configs.size;
  }

  violate(property: string, key: string, text: string): void {
    this.#stage.note(`VIOLATION ${property} ${key}: ${text}`);
    this.violations.push({ property, key, text, atMs: this.#stage.scheduler.now });
  }

  crashed(server: string, error: unknown): void {
    this.violate("unexpected error", server, String(error instanceof Error ? error.stack : error));
  }

  outcomeOf(txnId: string): Outcome | undefined {
    return this.#said.get(txnId)?.[0]?.state;
  }

  say(txnId: string, saying: Saying): void {
    const said = this.#said.get(txnId) ?? [];
    const other = said.find(({ state }) => state !== saying.state);
    const shown = ({ by, how, state }: Saying): string => `${by} ${how} ${state}`;
    const losses = this.#lossesOf(saying.by);
    if (other === undefined) this.#said.set(txnId, [...said, { ...saying, losses }]);
    else this.violate("one outcome", txnId, `${shown(other)}, but ${shown(saying)}`);
  }

  /**
   * With the majority, what only the lost stores knew is lost too. That includes the stores which
   * a surviving server had before it was emptied or restored.
   */
  keepOnly(survivors: readonly string[]): void {
    const isLeft = ({ by, how, losses }: Said): boolean =>
      survivors.includes(by) && how !== "answered" && losses === this.#lossesOf(by);
    for (const [txnId, said] of this.#said) this.#said.set(txnId, said.filter(isLeft));
  }

  /** Islands are together from a common first list, or once one has come over to the other. */
  unite(names: readonly string[]): void {
    const all = new Set(names.flatMap((name) => [name, ...(this.#together.get(name) ?? [])]));
    for (const name of all) this.#together.set(name, all);
  }

  areTogether(one: string, other: string): boolean {
    return one === other || this.#together.get(one)?.has(other) === true;
  }

  voted({ name, standing }: Disk, { txnId, told, accepted, promised }: TxnVote): void {
    if (told !== undefined) this.say(txnId, { state: told, by: name, how: "noted" });
    if (standing?.config === undefined || !isVoting(standing)) return;
    if (accepted === undefined || !isYes({ promised }, accepted.ballot)) return;
    const { clusterId, epoch, voters } = standing.config;
    const key = [clusterId, epoch, txnId, accepted.ballot, accepted.state].join();
    const acceptors = this.#acceptors.get(key) ?? new Set();
    if (acceptors.has(standing.storeId)) return;
    this.#acceptors.set(key, acceptors.add(standing.storeId));
    if (acceptors.size !== majorityOf(voters)) return;
    this.say(txnId, { state: accepted.state, by: `a majority of epoch ${epoch}`, how: "accepted" });
  }

  recorded({ name }: Disk, { txnId, state }: Pick<TxnRecord, "txnId" | "state">): void {
    if (state === "pending") this.#checkForgetting();
    else this.say(txnId, { state, by: name, how: "applied" });
  }

  stands({ name, standing }: Disk): void {
    const { storeId, config, votedEpoch, joinsFrom, votesFrom } = standing ?? {};
    const shown = config && described(config);
    const marks = `marks ${joinsFrom} ${votesFrom}`;
    this.#stage.note(`${name} is ${storeId?.slice(-12)}, began ${votedEpoch}, ${marks}: ${shown}`);
    if (config === undefined || shown === undefined) return;
    // Several foundings may be proposed; one counts when a store begins to vote in it.
    if (config.epoch === 1 && votedEpoch === 0) return;
    this.unite([name, config.clusterId]);
    const key = `${config.clusterId} ${config.epoch}`;
    const known = this.#configs.get(key) ?? shown;
    this.#configs.set(key, known);
    if (known !== shown) this.violate("one successor", name, `${known}, but also ${shown}`);
    this.#checkForgetting();
  }

  #lossesOf(name: string): number | undefined {
    return this.#stage.servers.find((server) => server.name === name)?.losses;
  }

  /** A store that was set back may hold what the others have forgotten since. */
  #checkForgetting(): void {
    const disks = this.#stage.living.filter(({ losses }) => losses === 0).map(({ disk }) => disk);
    for (const { name, held, standing } of disks) {
      const clusterId = standing?.config?.clusterId;
      const marks = this.#stage.living.map(({ disk }) => {
        const isMate = clusterId !== undefined && disk.standing?.config?.clusterId === clusterId;
        return isMate ? (disk.standing?.votesFrom ?? 0) : 0;
      });
      const left = held.find((txnId) => isOlder(txnId, Math.max(...marks)));
      if (left !== undefined) this.violate("nobody left behind", left, `${name} still holds it`);
    }
  }
}

export function described({ clusterId, epoch, islands, voters, named }: VoterConfig): string {
  const who = voters.map((one) => `${one.backendHash ?? one.store}:${one.storeId.slice(-12)}`);
  const kind = named === true ? "named voters" : "voters";
  return `cluster ${clusterId.slice(-12)} epoch ${epoch} of ${islands}, ${kind} ${who}`;
}
