/**
 * Witnesses: stores that vote without a server. A proposer opens the store itself, and runs an
 * `Acceptor` on it.
 */
import { failure } from "../../api/errors.ts";
import type { VotingStore } from "../../api/islands.ts";
import { within } from "../ports/clock.ts";
import type { Store } from "../ports/store.ts";
import { Records } from "../records/records.ts";
import { callStore } from "../store-failure.ts";
import { Acceptor, standingOf } from "./acceptor.ts";
import { opened } from "./acceptor-state.ts";
import type { IslandParts } from "./island-parts.ts";
import { VoteRecords } from "./vote-records.ts";

interface OpenWitness {
  readonly store: Store;
  readonly url: string;
  readonly book: Acceptor;
}

export class Witnesses {
  readonly #parts: IslandParts;
  readonly #open = new Map<string, Promise<OpenWitness>>();

  constructor(parts: IslandParts) {
    this.#parts = parts;
  }

  at(url: string): VotingStore {
    return {
      vote: (request) => this.#use(url, ({ book }) => book.vote(request)),
      book: (request) => this.#use(url, ({ book }) => book.book(request)),
      standing: () => this.#use(url, async ({ book }) => standingOf(await book.standing())),
    };
  }

  /** The URL without secrets. @throws if the store does not open, or is an island's */
  label(url: string): Promise<string> {
    return this.#use(url, async (witness) => witness.url);
  }

  /** Closes all witnesses but these. */
  async keep(urls: readonly string[]): Promise<void> {
    const unused = [...this.#open].filter(([url]) => !urls.includes(url));
    await Promise.all(unused.map(([url, opening]) => this.#close(url, opening)));
  }

  /** After a failure the store is closed, and opened again for the next call. */
  async #use<Answer>(url: string, use: (witness: OpenWitness) => Promise<Answer>): Promise<Answer> {
    const { clock, fanOut, ended } = this.#parts;
    ended.throwIfAborted();
    const opening = this.#open.get(url) ?? this.#opened(url);
    this.#open.set(url, opening);
    let result: { readonly answer: Answer } | undefined;
    const work = async (): Promise<void> => {
      try {
        const witness = await opening;
        await callStore(async () => witness.store.log?.catchUp());
        result = { answer: await use(witness) };
      } catch (error) {
        const isRefusal = (error as { code?: string }).code === "tc_voters_changed";
        if (!isRefusal) void this.#close(url, opening);
        throw error;
      }
    };
    await within(clock, fanOut.timeoutMs, work(), ended);
    if (result === undefined) throw failure("tc_unavailable", "the witness does not answer");
    return result.answer;
  }

  async #opened(given: string): Promise<OpenWitness> {
    const { clock, random } = this.#parts;
    const { store, url, place } = await this.#parts.openWitness(given);
    try {
      await callStore(async () => store.log?.catchUp());
      const votes = new VoteRecords(store, new Records({ store, clock, random }));
      const opening = { place, isRestored: false, isOnly: false, newId: random.uuid() };
      await votes.changeStanding((stored) => {
        if (stored?.backendHash === undefined) return opened(stored, opening);
        throw failure("invalid_voters", `${url} is an island's store, and cannot be a witness`);
      });
      return { store, url, book: new Acceptor(votes) };
    } catch (error) {
      await store.close().catch(() => {});
      throw error;
    }
  }

  async #close(url: string, opening: Promise<OpenWitness>): Promise<void> {
    if (this.#open.get(url) !== opening) return;
    this.#open.delete(url);
    await opening.then(({ store }) => store.close()).catch(() => {});
  }
}
