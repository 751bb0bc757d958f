/**
 * The revoked serials of a store: one record, which only grows. It is under `.lockd/`, so a
 * store that has nothing else counts as empty.
 */

import { digestOf, withRenewals } from "../../api/client-serials.ts";
import { failure } from "../../api/errors.ts";
import { shown } from "../../api/names.ts";
import {
  type EnrolledClient,
  type EnrolledClients,
  type Exchanged,
  type ExchangeRequest,
  isSerial,
  type Revocations,
  type RevokedSerials,
  type RevokeRequest,
  repairCommand,
  type Unconfirmed,
} from "../../api/revocations.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { put } from "../records/decision.ts";
import { jsonCodec } from "../records/envelope.ts";
import { RecordKind } from "../records/record-kind.ts";
import type { Records } from "../records/records.ts";
import { isDamage, unlessDamaged } from "../store-failure.ts";
import { ClientList } from "./client-list.ts";

export const revokedName = ".lockd/revoked";

const codec = jsonCodec<{ readonly serials: readonly string[] }>({
  letter: "R",
  noun: "list of revocations",
});

/** Keeps the record below 1 MB, since it is rewritten whole. */
const serialsMax = 20_000;

/** The server that refuses the revoked certificates. */
export interface RevokingServer {
  readonly name: string;
  refuse(serials: readonly string[]): void;
  /** The serials that it has from the store; not all, if it found the list damaged at its start. */
  known(): { readonly serials: readonly string[]; readonly isWhole: boolean };
  /** Called with the whole list after each successful `add`. */
  onIntact(serials: readonly string[]): void;
  onDamage(text: string): void;
  readonly cluster?: RevokingCluster | undefined;
}

/** How a server shares its store's lists with other servers. No method rejects. */
export interface RevokingCluster {
  /** Sends them to all. Returns those that have not confirmed; undefined if this is no island. */
  spread(): Promise<readonly Unconfirmed[] | undefined>;
  /** Gets those of the others, as far as they respond soon. */
  catchUp(): Promise<void>;
  /** Saves the serials apart from the store. */
  keep(serials: readonly string[]): Promise<void>;
}

export function damageText(reason: string): string {
  const advice = `run \`${repairCommand}\` on a server's host`;
  return `the store's list of revoked certificates is damaged (${reason}); ${advice}`;
}

/** @throws StoreFailure "corrupt" */
export function serialsIn(bytes: Uint8Array | undefined): readonly string[] {
  return bytes === undefined ? [] : codec.decode(revokedName, bytes).value.serials;
}

export class StoredRevocations implements Revocations {
  readonly #records: Records;
  readonly #clients: ClientList;
  readonly #server: RevokingServer | undefined;
  readonly #ref = {
    kind: new RecordKind(codec, { bytesMax: 0, isPermanent: true }),
    name: revokedName,
  };

  constructor(records: Records, server?: RevokingServer) {
    this.#records = records;
    this.#clients = new ClientList(records);
    this.#server = server;
  }

  async add(request: RevokeRequest): Promise<RevokedSerials> {
    const stored = await this.#store(request);
    const unconfirmed = await this.#server?.cluster?.spread();
    return { ...stored, ...(unconfirmed && { unconfirmed }) };
  }

  async clients(): Promise<EnrolledClients> {
    await this.#server?.cluster?.catchUp();
    // A name must be found also for a repair.
    const stored = await this.#records.read(this.#ref).catch((error: unknown) => {
      if (!isDamage(error)) throw error;
    });
    return { clients: await this.#clients.add([]), serials: stored?.serials ?? [] };
  }

  async exchange(request: ExchangeRequest): Promise<Exchanged> {
    const clients = await this.#clients.add(request.clients ?? []);
    const { serials } = await this.#store({ serials: request.serials }, clients);
    await this.#server?.cluster?.keep(serials);
    const digest = digestOf(serials, clients);
    return digest === request.digest
      ? { digest, serials: [], clients: [] }
      : { digest, serials, clients };
  }

  async #store(
    { serials: added = [], repair }: RevokeRequest,
    listed?: readonly EnrolledClient[],
  ): Promise<RevokedSerials> {
    const wrong = added.find((serial) => !isSerial(serial));
    if (wrong !== undefined) {
      const form = "lower-case hex without leading zeros";
      throw failure("invalid_body", `the serial "${shown(wrong)}" must be ${form}`);
    }
    const ref = this.#ref;
    // Even if the write's outcome stays unknown, the record may hold them.
    this.#server?.refuse(added);
    const clients = listed ?? (await this.#clients.add([]));
    const result = await this.#records.change<Omit<RevokedSerials, "server">>((view) => {
      const read = unlessDamaged(() => view.read(ref)?.serials ?? []);
      if ("damage" in read && !repair) throw this.#damaged(read.damage);
      const known = "damage" in read ? this.#server?.known() : undefined;
      const before = "value" in read ? read.value : (known?.serials ?? []);
      const serials = withRenewals([...before, ...added], clients);
      if ("value" in read && serials.length === before.length) {
        return { kind: "keep", result: { serials } };
      }
      if (serials.length > serialsMax) {
        const advice = "use --denylist-path for more, or change the CA";
        throw failure("invalid_body", `a store lists at most ${serialsMax} serials; ${advice}`);
      }
      const repaired = "value" in read ? undefined : known?.isWhole ? "whole" : "partial";
      return { kind: "write", writes: [put(ref, { serials })], result: { serials, repaired } };
    });
    this.#server?.onIntact(result.serials);
    return { ...result, server: this.#server?.name };
  }

  async list(): Promise<RevokedSerials> {
    const stored = await this.#records.read(this.#ref).catch((error: unknown) => {
      throw isDamage(error) ? this.#damaged(reasonOf((error as Error).cause)) : error;
    });
    return { serials: stored?.serials ?? [], server: this.#server?.name };
  }

  #damaged(reason: string): Error {
    this.#server?.onDamage(damageText(reason));
    return failure("store_corrupt", damageText(reason));
  }
}
