/**
 * Witnesses: stores that vote without a server. A proposer opens the store itself, and runs an
 * `Acceptor` on it.
 */
import { failure } from "../../../../api/errors.ts";
import type { VotingStore } from "../../../../api/islands.ts";
import { Records } from "../../../../engine/records/records.ts";
import { callStore } from "../../../../engine/store-failure.ts";
import { within } from "../../../../ports/clock.ts";
import type { Store } from "../../../../ports/store.ts";
import { Acceptor, reportOf } from "./acceptor.ts";
import { openState } from "./acceptor-state.ts";
import type { IslandServices } from "./dependencies.ts";
import { VoteRecords } from "./vote-records.ts";

interface OpenWitness {
  readonly store: Store;
  readonly url: string;
  readonly acceptor: Acceptor;
}

export type WitnessDependencies = Pick<
  IslandServices,
  "clock" | "random" | "fanOut" | "ended" | "openWitness"
>;

export class Witnesses {
  readonly #deps: WitnessDependencies;
  readonly #open = new Map<string, Promise<OpenWitness>>();

  constructor(deps: WitnessDependencies) {
    this.#deps = deps;
  }

  at(url: string): VotingStore {
    return {
      vote: (request) => this.#use(url, ({ acceptor }) => acceptor.vote(request)),
      book: (request) => this.#use(url, ({ acceptor }) => acceptor.book(request)),
      standing: () =>
        this.#use(url, async ({ acceptor }) => reportOf(await acceptor.acceptorState())),
    };
  }

  /** The URL without secrets. @throws if the store does not open, or is an island's */
  label(url: string): Promise<string> {
    return this.#use(url, async (witness) => witness.url);
  }

  /** Closes all witnesses but these. */
  async retain(urls: readonly string[]): Promise<void> {
    const unused = [...this.#open].filter(([url]) => !urls.includes(url));
    await Promise.all(unused.map(([url, opening]) => this.#close(url, opening)));
  }

  /** After a failure the store is closed, and opened again for the next call. */
  async #use<Result>(url: string, use: (witness: OpenWitness) => Promise<Result>): Promise<Result> {
    const { clock, fanOut, ended } = this.#deps;
    ended.throwIfAborted();
    const opening = this.#open.getOrInsertComputed(url, () => this.#openStore(url));
    let result: { readonly value: Result } | undefined;
    const work = async (): Promise<void> => {
      try {
        const witness = await opening;
        await callStore(async () => witness.store.log?.catchUp());
        const value = await use(witness);
        // The response may rest on a vote that another island wrote.
        await callStore(async () => witness.store.log?.confirm());
        result = { value };
      } catch (error) {
        const isRefusal = (error as { code?: string }).code === "tc_voters_changed";
        if (!isRefusal) void this.#close(url, opening);
        throw error;
      }
    };
    await within(clock, fanOut.timeoutMs, work(), ended);
    if (result === undefined) throw failure("tc_unavailable", "the witness does not respond");
    return result.value;
  }

  async #openStore(fullUrl: string): Promise<OpenWitness> {
    const { clock, random } = this.#deps;
    const { store, url, place } = await this.#deps.openWitness(fullUrl);
    try {
      await callStore(async () => store.log?.catchUp());
      const votes = new VoteRecords(store, new Records({ store, clock, random }));
      const opening = { place, isRestored: false, isOnly: false, newId: random.uuid() };
      await votes.changeAcceptorState((stored) => {
        if (stored?.backendHash === undefined) return openState(stored, opening);
        throw failure("invalid_voters", `${url} is an island's store, and cannot be a witness`);
      });
      return { store, url, acceptor: new Acceptor(votes) };
    } catch (error) {
      await store.close().catch(() => {});
      throw error;
    }
  }

  async #close(url: string, opening: Promise<OpenWitness>): Promise<void> {
    if (this.#open.get(url) !== opening) return;
    this.#open.delete(url);
    const { clock, fanOut } = this.#deps;
    const closing = opening.then(({ store }) => store.close()).catch(() => {});
    // A witness that is away must hold up neither a change of the voters nor the island's stop.
    await within(clock, fanOut.timeoutMs, closing);
    opening.then(({ store }) => store.log?.abandon()).catch(() => {});
  }
}
