/**
 * The transaction of one command, of `lockd run` or for a message of `lockd work --transaction`
 * (docs/decisions/0011-a-message-and-its-transaction.md): what the command did in it is committed
 * with the keys or the message that it works under, or rolled back with them.
 */
import { ForbiddenError, failure, LockdApiError, LockdError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { KeyAddress, LeaseAddress } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import type { TxnState } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { LeaseKeeper } from "../../client/lease-keeper.ts";
import { asUnknown, mayHaveTakenEffect } from "../../client/outcome.ts";
import { HolderDecision } from "../../client/txn/holder-decision.ts";
import type { HolderStep } from "../../client/txn/decision.ts";
import { decideOverIslands, decideSurely, islandsCommitMsMax, mintTxnId } from "../../client/txn/own-txn.ts";
import { KeptKeys } from "./kept-keys.ts";
import { type HeldLease, type RunClock, renewShare } from "./leases.ts";
import { notesName, type OnIsland, txnState } from "./own-transaction.ts";
import type { TxnIslands } from "./txn-islands.ts";
import path from "node:path";

/** Milliseconds for a commit, with all its tries. */
const commitMsMax = 15_000;

/** Milliseconds for a rollback: what is not decided rolls back by itself, only later. */
const rollbackMsMax = 5_000;

/** Milliseconds for looking up the transaction's state without deciding it. */
const explainMsMax = 5_000;

/** The possible causes of a rollback that we did not ask for. */
export const rolledBackBy = "by its command, or because a lease ran out";

export interface TransactionParts {
  readonly lockd: Pick<Lockd, "transactions" | "keepAlive" | "release" | "status">;
  /** Given for a transaction over islands. */
  readonly islands?: TxnIslands | undefined;
  readonly clock: RunClock;
  /** Holds the file in which nested commands note the keys they acquire. */
  readonly directory: string;
}

/** With `coordinator`, that client decides in place of our own. */
type IslandTerms = DecisionTerms & { readonly coordinator?: Lockd };

type Held = LeaseAddress & OnIsland;

/** The leases and messages that the command works under, and the limits of the decision. */
export interface DecisionTerms {
  readonly leases?: readonly Held[];
  readonly messages?: readonly KeyAddress[];
  /** Acks the messages; commits over islands if our certificate may not decide. */
  readonly ack?: () => Promise<void>;
  /** Renewed while a commit over islands waits for its outcome. */
  readonly held?: HeldLease;
  readonly correlationId?: string | undefined;
  /** Milliseconds for all tries. */
  readonly msMax?: number;
}

export class CommandTransaction {
  readonly txnId: string;
  /** The file in which nested commands note the keys they acquire. */
  readonly keysFile: string;
  /** The keys that nested commands acquired in this transaction. */
  readonly keys: KeptKeys;
  readonly #parts: TransactionParts;
  /** True after a commit that may have taken effect. */
  #isInDoubt = false;

  /** Only makes an id: the store learns of the transaction with its first acquire or dequeue. */
  constructor(parts: TransactionParts) {
    this.#parts = parts;
    this.txnId = mintTxnId(parts.clock.wallMs());
    this.keysFile = path.join(parts.directory, notesName(this.txnId));
    this.keys = new KeptKeys({ ...parts, txnId: this.txnId, file: this.keysFile });
  }

  get txnLocal(): boolean {
    return this.#parts.islands === undefined;
  }

  /** Undefined for a local transaction. */
  get clusterId(): string | undefined {
    return this.#parts.islands?.home.member.clusterId;
  }

  /** The command that tells an outcome which we could not learn. */
  get inquiry(): string {
    return `lockd txn ${this.txnLocal ? "replay" : "explain"} ${this.txnId}`;
  }

  /**
   * Publishes all changes, acks the messages and releases the leases; rolls back instead if a key
   * may have been lost. An earlier decision stands, whoever made it.
   * @throws txn_conflict when it was rolled back, lease_expired when a key is lost, errors with
   * `outcomeUnknown`
   */
  async commit(terms: DecisionTerms): Promise<void> {
    try {
      await this.keys.assertHeld();
    } catch (error) {
      // An earlier decision releases the keys too; then report that, not the lost key.
      const wasRolledBack = (await this.recorded(terms.leases)) === "rollback";
      if ((await this.rollBack({ leases: terms.leases ?? [] })) === "commit") return;
      if (wasRolledBack) throw this.#rolledBackBefore(error);
      // The renewal's outcome is unknown, but the transaction's is not: nothing is committed.
      if (!(error instanceof LockdError) || !error.outcomeUnknown) throw error;
      const detail = `a key could not be renewed (${error.message})`;
      const text = `transaction ${this.txnId} was rolled back: ${detail}`;
      throw failure("txn_conflict", text, { cause: error });
    }
    const keeper = this.txnLocal || terms.held === undefined ? undefined : this.#keep(terms.held);
    try {
      if ((await this.#decide("commit", terms)) !== "commit") throw this.#rolledBackBefore();
    } catch (error) {
      this.#isInDoubt = mayHaveTakenEffect(error);
      throw this.#isInDoubt ? asUnknown(error) : error;
    } finally {
      void keeper?.stop();
    }
  }

  /** An election may outlast the leases, and an island whose leases end asks for a rollback. */
  #keep(held: HeldLease): LeaseKeeper {
    const keeper = new LeaseKeeper({
      clock: this.#parts.clock,
      hold: held.hold,
      what: "the lease",
      renewShare,
      isEndless: true,
      renew: (limitMs) => {
        void this.keys.assertHeld().catch(() => {});
        return held.renew(AbortSignal.timeout(limitMs));
      },
      isLost: () => false,
      lost: () => {},
    });
    keeper.start();
    return keeper;
  }

  #rolledBackBefore(cause?: unknown): Error {
    const text = `transaction ${this.txnId} was rolled back before: ${rolledBackBy}`;
    return failure("txn_conflict", text, { cause });
  }

  /** The recorded state, without deciding anything; undefined if the lookup fails. */
  async recorded(leases: readonly Held[] = []): Promise<TxnState | undefined> {
    const signal = AbortSignal.timeout(explainMsMax);
    const ask = async (where: OnIsland): Promise<TxnState | undefined> => {
      try {
        return await txnState((await this.#lockdOf(where)).transactions, this.txnId, { signal });
      } catch (error) {
        if (error instanceof LockdError || error === signal.reason) return undefined;
        throw error;
      }
    };
    const states = await Promise.all(this.#places(leases).map(ask));
    const known = states.filter((state) => state !== undefined);
    return known.find((state) => state !== "pending") ?? known[0];
  }

  /** Each island that holds something, once; our own comes first. */
  #places(leases: readonly Held[]): readonly OnIsland[] {
    const { islands } = this.#parts;
    if (islands === undefined) return [{}];
    const all = [islands.home.place, ...leases.flatMap(({ island }) => island ?? [])];
    const byHash = new Map([...all, ...this.keys.islands].map((one) => [one.backendHash, one]));
    return [...byHash.values()].map((island) => ({ island }));
  }

  async #lockdOf({ island }: OnIsland): Promise<TransactionParts["lockd"]> {
    return (island && (await this.#parts.islands?.reach(island))) ?? this.#parts.lockd;
  }

  /**
   * Discards all changes and releases all keys, best effort. Returns the recorded state, which is
   * `commit` if the command itself committed earlier, or undefined if it is unknown.
   */
  async rollBack(terms: DecisionTerms = {}): Promise<TxnState | undefined> {
    try {
      const state = await this.#decide("rollback", terms);
      // The command's own commit released only the keys that were changed by then.
      if (state === "commit") await this.#release(terms.leases ?? [], false).catch(() => {});
      return state;
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      return undefined;
    }
  }

  /** Releases the keys one by one; see `ReleaseRequest.decide`. @throws what release throws */
  async #release(leases: readonly Held[], rollback: boolean, decide?: true): Promise<void> {
    const call: TransportCall = { timeoutMs: rollbackMsMax };
    const keys = [...this.keys.keys, ...leases];
    const released = await Promise.allSettled(
      keys.map(async (key) =>
        (await this.#lockdOf(key)).release({ ...key, rollback, decide }, call),
      ),
    );
    const failed = released.find((one) => one.status === "rejected");
    if (failed !== undefined) throw failed.reason;
    const isLost = released.some((one) => one.status === "fulfilled" && one.value.lost === true);
    if (isLost && !rollback) throw this.#rolledBackBefore();
  }

  /** After a nack, which rolled back the changed keys: releases the unchanged ones too. */
  async releaseKeys(): Promise<void> {
    if (this.keys.keys.length > 0) await this.rollBack();
  }

  async #decide(state: "commit" | "rollback", terms: DecisionTerms): Promise<TxnState> {
    const { lockd, islands, clock } = this.#parts;
    const { leases = [], messages = [], correlationId } = terms;
    const keys = [...this.keys.keys, ...leases, ...messages];
    if (islands !== undefined) return await this.#decideOver(islands, state, terms);
    try {
      return await decideSurely({
        transactions: lockd.transactions,
        clock,
        request: {
          txnId: this.txnId,
          state,
          txnLocal: true,
          participants: keys.map(({ namespace, key }) => ({ namespace, key })),
        },
        call: { correlationId },
        msMax: terms.msMax ?? (state === "commit" ? commitMsMax : rollbackMsMax),
      });
    } catch (error) {
      const isForbidden = error instanceof LockdApiError && error.code === "namespace_forbidden";
      if (!isForbidden || leases.length === 0) throw error;
      // A read-only or write-only client may not decide, but may still release its keys.
      await (state === "commit" ? this.#commitByRelease(leases) : this.#release(leases, true));
      // A release also succeeds after a commit has ended the lease, so it proves no rollback.
      if (state === "rollback" && this.#isInDoubt) throw asUnknown(error);
      return state;
    }
  }

  /** The plain release of an unchanged key would leave the transaction's messages undecided. */
  async #commitByRelease(leases: readonly Held[]): Promise<void> {
    await this.#release(leases, false, true).catch((error: unknown) => {
      const isOlderServer = error instanceof LockdApiError && error.code === "invalid_body";
      if (!isOlderServer) throw error;
      return this.#release(leases, false);
    });
  }

  async #decideOver(islands: TxnIslands, state: Outcome, terms: IslandTerms): Promise<TxnState> {
    const { leases = [], correlationId } = terms;
    const parts = await Promise.all(
      this.#places(leases).map((place) => this.#partOn(islands, place, state, terms)),
    );
    try {
      const outcome = await decideOverIslands({
        txnId: this.txnId,
        state,
        parts,
        clock: this.#parts.clock,
        call: { correlationId },
        msMax: terms.msMax ?? (state === "commit" ? islandsCommitMsMax : rollbackMsMax),
      });
      const wasRefused = parts.some(({ transactions }) => transactions.wasRefused);
      if (wasRefused) await this.#release(leases, outcome === "rollback").catch(() => {});
      return outcome;
    } catch (error) {
      if (state !== "commit" || !(error instanceof ForbiddenError)) throw error;
      return await this.#commitUnchanged(islands, terms, error);
    }
  }

  async #partOn(islands: TxnIslands, place: OnIsland, state: Outcome, terms: IslandTerms) {
    const { leases = [], messages = [] } = terms;
    const { member } = islands.home;
    const hashOf = ({ island }: OnIsland): string => (island ?? member).backendHash;
    const backendHash = hashOf(place);
    const isHome = backendHash === member.backendHash;
    const keys = [...this.keys.keys, ...leases].filter((key) => hashOf(key) === backendHash);
    const lockd = await this.#lockdOf(place);
    const rollback = state === "rollback";
    const ack = isHome && !rollback ? terms.ack : undefined;
    // Only the release of a changed key commits. An ack does in any case.
    const deciding = rollback ? keys : ack === undefined ? await changedKeys(lockd, keys) : [];
    const releases = deciding.map(
      (key): HolderStep =>
        (call) =>
          lockd.release({ ...key, rollback }, call),
    );
    const own = isHome ? [...keys, ...messages] : keys;
    const participants = own.map(({ namespace, key }) => ({ namespace, key }));
    const { transactions } = (isHome ? terms.coordinator : undefined) ?? lockd;
    const steps = ack === undefined ? releases : [ack];
    return {
      transactions: new HolderDecision({ transactions, participants, steps }),
      member: { ...member, backendHash },
      participants,
    };
  }

  /** We may not decide, and hold no changed key whose release would. @throws if that matters */
  async #commitUnchanged(
    islands: TxnIslands,
    terms: IslandTerms,
    refusal: Error,
  ): Promise<TxnState> {
    const { leases = [] } = terms;
    const recorded = await this.recorded(leases);
    if (recorded === undefined && !this.keys.hasMessages) {
      await this.#release(leases, false);
      return "commit";
    }
    const coordinator = terms.coordinator === undefined ? await islands.coordinator() : undefined;
    if (coordinator) return await this.#decideOver(islands, "commit", { ...terms, coordinator });
    await this.#release(leases, true).catch(() => {});
    if (recorded === "commit" || recorded === "rollback") return recorded;
    const detail =
      "over islands this certificate commits only by releasing a key that it has " +
      "changed; change one, or provide a TC client bundle (client.islands.NAME.tc-bundle)";
    throw failure("tc_forbidden", detail, { cause: refusal });
  }
}

/** Milliseconds for asking whether a key has changes; short, as its island may be away. */
const statusMsMax = 2_000;

/** The keys with staged changes, and those of which that cannot be found out. */
async function changedKeys(lockd: Pick<Lockd, "status">, keys: readonly Held[]): Promise<Held[]> {
  const signal = AbortSignal.timeout(statusMsMax);
  const found = await Promise.allSettled(
    keys.map(({ namespace, key }) => lockd.status({ namespace, key }, { signal })),
  );
  return keys.filter((_, at) => found[at]?.status !== "fulfilled" || found[at].value.staged);
}
