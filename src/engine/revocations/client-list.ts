/** The enrolled clients that a store knows: one record beside that of the revoked serials. */

import { isEnrolledClient, mergeClients } from "../../api/client-serials.ts";
import { failure } from "../../api/errors.ts";
import type { EnrolledClient } from "../../api/revocations.ts";
import { put } from "../records/decision.ts";
import { jsonCodec } from "../records/envelope.ts";
import { RecordKind } from "../records/record-kind.ts";
import type { Records } from "../records/records.ts";
import { unlessDamaged } from "../store-failure.ts";

export const clientsName = ".lockd/clients";

const codec = jsonCodec<{ readonly clients: readonly EnrolledClient[] }>({
  letter: "N",
  noun: "list of clients",
});

/** @throws StoreFailure "corrupt" */
export function clientsIn(bytes: Uint8Array | undefined): readonly EnrolledClient[] {
  return bytes === undefined ? [] : codec.decode(clientsName, bytes).value.clients;
}

export class ClientList {
  readonly #records: Records;
  readonly #ref = {
    kind: new RecordKind(codec, { bytesMax: 0, isPermanent: true }),
    name: clientsName,
  };

  constructor(records: Records) {
    this.#records = records;
  }

  /**
   * Returns the whole list. A damaged one counts as empty: the issuer's file and the other islands
   * fill it again, and no client is admitted because of it. @throws invalid_body, store errors
   */
  async add(added: readonly EnrolledClient[]): Promise<readonly EnrolledClient[]> {
    if (!added.every(isEnrolledClient)) {
      throw failure("invalid_body", "an entry of clients has an invalid serial, count or time");
    }
    return await this.#records.change<readonly EnrolledClient[]>((view) => {
      const read = unlessDamaged(() => view.read(this.#ref)?.clients);
      const before = ("value" in read && read.value) || [];
      const clients = added.length === 0 ? before : mergeClients(before, added);
      return clients === before || JSON.stringify(clients) === JSON.stringify(before)
        ? { kind: "keep", result: clients }
        : { kind: "write", writes: [put(this.#ref, { clients })], result: clients };
    });
  }
}
