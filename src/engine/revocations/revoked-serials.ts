/**
 * The revoked serials of a store: one record, which only grows. It is under `.lockd/`, where
 * releases that do not know it never look, and a store that has nothing else counts as empty.
 */
import { failure } from "../../api/errors.ts";
import { shown } from "../../api/names.ts";
import {
  isSerial,
  type Revocations,
  type RevokedSerials,
  type RevokeRequest,
} from "../../api/revocations.ts";
import { put } from "../records/decision.ts";
import { jsonCodec } from "../records/envelope.ts";
import { RecordKind } from "../records/record-kind.ts";
import type { Records } from "../records/records.ts";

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
}

/** @throws StoreFailure "corrupt" */
export function serialsIn(bytes: Uint8Array | undefined): readonly string[] {
  return bytes === undefined ? [] : codec.decode(revokedName, bytes).value.serials;
}

export class StoredRevocations implements Revocations {
  readonly #records: Records;
  readonly #server: RevokingServer | undefined;
  readonly #ref = {
    kind: new RecordKind(codec, { bytesMax: 0, isPermanent: true }),
    name: revokedName,
  };

  constructor(records: Records, server?: RevokingServer) {
    this.#records = records;
    this.#server = server;
  }

  async add({ serials: added = [] }: RevokeRequest): Promise<RevokedSerials> {
    const wrong = added.find((serial) => !isSerial(serial));
    if (wrong !== undefined) {
      const form = "lower-case hex without leading zeros";
      throw failure("invalid_body", `the serial "${shown(wrong)}" must be ${form}`);
    }
    const ref = this.#ref;
    // Even if the write's outcome stays unknown, the record may hold them.
    this.#server?.refuse(added);
    const serials = await this.#records.change((view) => {
      const before = view.read(ref)?.serials ?? [];
      const all = [...new Set([...before, ...added])].sort();
      if (all.length === before.length) return { kind: "keep", result: before };
      if (all.length > serialsMax) {
        const advice = "use --denylist-path for more, or change the CA";
        throw failure("invalid_body", `a store lists at most ${serialsMax} serials; ${advice}`);
      }
      return { kind: "write", writes: [put(ref, { serials: all })], result: all };
    });
    return { serials, server: this.#server?.name };
  }

  async list(): Promise<RevokedSerials> {
    const stored = await this.#records.read(this.#ref);
    return { serials: stored?.serials ?? [], server: this.#server?.name };
  }
}
