/** Sees every response and every durable write, and checks them against each other at once. */
import type { Outcome, TxnVote, VoterConfig } from "../../../src/api/islands.ts";
import type { TxnRecord } from "../../../src/engine/transactions/txn-record.ts";
import { isOlder } from "../../../src/engine/txn-ids.ts";
import { isYes } from "../../../src/features/islands/engine/consensus/ballots.ts";
import { isVoting, majorityOf } from "../../../src/features/islands/engine/consensus/voters.ts";
import type { Violation } from "../violation.ts";
import type { Disk } from "./disk.ts";
import type { Stage } from "./stage.ts";

interface Claim {
  readonly state: Outcome;
  readonly by: string;
  readonly how: string;
}

/** A claim, with the number of times that its server had lost data by then. */
interface RecordedClaim extends Claim {
  readonly losses: number | undefined;
}

export class Oracle {
  readonly violations: Violation[] = [];
  readonly #stage: Stage;
  readonly #claims = new Map<string, RecordedClaim[]>();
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

  /** False for a bootstrap in which no store has started to vote. */
  wasFounded(clusterId: string): boolean {
    return this.#together.has(clusterId);
  }

  violate(property: string, key: string, text: string): void {
    this.#stage.note(`VIOLATION ${property} ${key}: ${text}`);
    this.violations.push({ property, key, text, atMs: this.#stage.scheduler.now });
  }

  crashed(server: string, error: unknown): void {
    this.violate("unexpected error", server, String(error instanceof Error ? error.stack : error));
  }

  outcomeOf(txnId: string): Outcome | undefined {
    return this.#claims.get(txnId)?.[0]?.state;
  }

  claim(txnId: string, claim: Claim): void {
    const claims = this.#claims.get(txnId) ?? [];
    const other = claims.find(({ state }) => state !== claim.state);
    const shown = ({ by, how, state }: Claim): string => `${by} ${how} ${state}`;
    const losses = this.#lossesOf(claim.by);
    if (other === undefined) this.#claims.set(txnId, [...claims, { ...claim, losses }]);
    else this.violate("one outcome", txnId, `${shown(other)}, but ${shown(claim)}`);
  }

  /**
   * With the majority, what only the lost stores knew is lost too. That includes the stores which
   * a surviving server had before it was emptied or restored.
   */
  keepOnly(survivors: readonly string[]): void {
    const isLeft = ({ by, how, losses }: RecordedClaim): boolean =>
      survivors.includes(by) && how !== "answered" && losses === this.#lossesOf(by);
    for (const [txnId, claims] of this.#claims) this.#claims.set(txnId, claims.filter(isLeft));
  }

  /**
   * Islands belong together if they share their first `--join` list, or once one has joined the
   * other.
   */
  unite(names: readonly string[]): void {
    const all = new Set(names.flatMap((name) => [name, ...(this.#together.get(name) ?? [])]));
    for (const name of all) this.#together.set(name, all);
  }

  areTogether(one: string, other: string): boolean {
    return one === other || this.#together.get(one)?.has(other) === true;
  }

  onVote({ name, acceptorState }: Disk, { txnId, told, accepted, promised }: TxnVote): void {
    if (told !== undefined) this.claim(txnId, { state: told, by: name, how: "noted" });
    if (acceptorState?.config === undefined || !isVoting(acceptorState)) return;
    if (accepted === undefined || !isYes({ promised }, accepted.ballot)) return;
    const { clusterId, epoch, voters } = acceptorState.config;
    const key = [clusterId, epoch, txnId, accepted.ballot, accepted.state].join();
    const acceptors = this.#acceptors.get(key) ?? new Set();
    if (acceptors.has(acceptorState.storeId)) return;
    this.#acceptors.set(key, acceptors.add(acceptorState.storeId));
    if (acceptors.size !== majorityOf(voters)) return;
    this.claim(txnId, {
      state: accepted.state,
      by: `a majority of epoch ${epoch}`,
      how: "accepted",
    });
  }

  onRecord({ name }: Disk, { txnId, state }: Pick<TxnRecord, "txnId" | "state">): void {
    if (state === "pending") this.#checkForgetting();
    else this.claim(txnId, { state, by: name, how: "applied" });
  }

  onAcceptorState({ name, acceptorState }: Disk): void {
    const { storeId, config, votedEpoch, joinsFrom, votesFrom } = acceptorState ?? {};
    const shown = config && described(config);
    const watermarks = `watermarks ${joinsFrom} ${votesFrom}`;
    this.#stage.note(
      `${name} is ${storeId?.slice(-12)}, began ${votedEpoch}, ${watermarks}: ${shown}`,
    );
    if (config === undefined || shown === undefined) return;
    // Several bootstraps may be proposed; one counts when a store starts to vote in it.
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

  /**
   * Only a store that was restored or removed may hold a transaction below its cluster's watermark.
   */
  #checkForgetting(): void {
    const disks = this.#stage.living
      .filter(({ losses, mayLag }) => losses === 0 && !mayLag)
      .map(({ disk }) => disk);
    for (const { name, held, acceptorState } of disks) {
      const clusterId = acceptorState?.config?.clusterId;
      const watermarks = this.#stage.living.map(({ disk }) => {
        const isPeer =
          clusterId !== undefined && disk.acceptorState?.config?.clusterId === clusterId;
        return isPeer ? (disk.acceptorState?.votesFrom ?? 0) : 0;
      });
      const left = held.find((txnId) => isOlder(txnId, Math.max(...watermarks)));
      if (left !== undefined) this.violate("nobody left behind", left, `${name} still holds it`);
    }
  }
}

export function described({ clusterId, epoch, islands, voters, named }: VoterConfig): string {
  const who = voters.map((one) => `${one.backendHash ?? one.store}:${one.storeId.slice(-12)}`);
  const kind = named === true ? "named voters" : "voters";
  return `cluster ${clusterId.slice(-12)} epoch ${epoch} of ${islands}, ${kind} ${who}`;
}
