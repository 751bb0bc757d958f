/** A store with an index but no engine; tests write records directly, as an engine would. */

import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { absentRecord, recordName } from "../../../../src/engine/keys/key-record.ts";
import { encodeRecord } from "../../../../src/engine/keys/record-codec.ts";
import type { CheckedSelector } from "../../../../src/features/query/lql/selector/selector.ts";
import type { IndexLimits } from "../../../../src/features/query/storage/index-messages.ts";
import { openIndex } from "../../../../src/features/query/storage/open-index.ts";
import type { StoreIndex } from "../../../../src/features/query/storage/store-index.ts";
import type { Store } from "../../../../src/ports/store.ts";
import { type LogFields, telemetryOf } from "../../../../src/ports/telemetry.ts";
import { type AccessMode, openStore } from "../../../../src/storage/open.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

export interface PutOptions {
  readonly hidden?: boolean;
  /** Stores the state as a separate object, as for large states. */
  readonly apart?: boolean;
}

export interface StoreOptions {
  /** Default: a new temporary directory. */
  readonly directory?: string | undefined;
  /** PEM text or path of a server bundle, which makes a new store an encrypted one. */
  readonly bundle?: string | undefined;
  readonly limits?: Partial<IndexLimits>;
}

/** Text to search files for. Three of its characters are too many bytes to occur by chance. */
export const marker = "ЖУКВТРАВЕ";

let bundle: Promise<string> | undefined;

/** A server bundle with a storage key; the same one for all tests of a file. */
export function serverBundle(): Promise<string> {
  bundle ??= import("../../../support/certificates.ts")
    .then(({ TestCa }) => TestCa.make())
    .then(async (ca) => (await ca.server()).pem);
  return bundle;
}

/** Both kinds of index. The encrypted one has shards so small that every batch begins a new one. */
export const indexKinds = {
  plaintext: () => IndexedStore.onDisk("multi-process"),
  encrypted: async () =>
    IndexedStore.onDisk("exclusive", { bundle: await serverBundle(), limits: { partBytes: 1 } }),
};

export class IndexedStore {
  readonly store: Store;
  readonly directory: string;
  readonly clock = new ManualClock();
  /** What its indexes have logged. */
  readonly log: (LogFields & { readonly event: string })[] = [];
  readonly #limits: StoreOptions["limits"];
  index: StoreIndex;
  #version = 0;

  private constructor(store: Store, directory: string, limits: StoreOptions["limits"]) {
    this.store = store;
    this.directory = directory;
    this.#limits = limits;
    this.index = this.openIndex();
  }

  static async onDisk(accessMode: AccessMode, options: StoreOptions = {}): Promise<IndexedStore> {
    const location = options.directory ?? (await mkdtemp(path.join(tmpdir(), "lockd-index-")));
    const encryption = { bundle: options.bundle };
    const store = await openStore(`disk://${location}`, { accessMode, encryption });
    return new IndexedStore(store, location, options.limits);
  }

  /** A store that is open already. `directory` is deleted when it is closed. */
  static over(store: Store, directory: string): IndexedStore {
    return new IndexedStore(store, directory, undefined);
  }

  /** Another index over the same store, as another process has it. */
  openIndex(publishes = false, limits = this.#limits): StoreIndex {
    const { store, directory, clock } = this;
    const telemetry = telemetryOf(() => (_sys, event, fields) => {
      this.log.push({ ...fields, event });
    });
    const storeUrl = `disk://${directory}`;
    return openIndex({ store, storeUrl, clock, telemetry, publishes, limits });
  }

  /** Closes the index and opens it again, as the next process would. */
  async reopenIndex(publishes = false, limits = this.#limits): Promise<void> {
    await this.index.close();
    this.index = this.openIndex(publishes, limits);
  }

  /** Commits a document; undefined removes it. */
  async put(key: string, document: string | undefined, options: PutOptions = {}): Promise<void> {
    this.#version += 1;
    const [namespace = "", name = ""] = key.split(":");
    const bytes = Buffer.from(document ?? "");
    const etag = createHash("sha256").update(bytes).digest("hex");
    const object = `b/${namespace}/${name}/${this.#version}`;
    if (options.apart === true) await this.store.putStream(object, once(bytes));
    const location =
      options.apart === true
        ? ({ kind: "object", name: object } as const)
        : ({ kind: "inline", bytes } as const);
    const record = {
      ...absentRecord,
      version: this.#version,
      fencingToken: this.#version,
      updatedAtMs: this.#version * 1000,
      state: document === undefined ? undefined : { etag, size: bytes.length, location },
      queryHidden: options.hidden,
    };
    await this.store.apply([
      {
        kind: "put",
        name: recordName(namespace, name),
        bytes: encodeRecord(record, `w${this.#version}`),
        when: { kind: "any" },
      },
    ]);
  }

  /** All candidates, page by page. */
  async candidates(
    namespace: string,
    selector: CheckedSelector,
    limit = 1_000,
    index = this.index,
  ): Promise<string[]> {
    const keys: string[] = [];
    let after: string | undefined;
    for (let more = true; more;) {
      const page = await index.candidates({ namespace, selector, after, limit });
      if (page.keys.length > limit) throw new Error(`${page.keys.length} keys in a page`);
      keys.push(...page.keys);
      after = page.keys.at(-1);
      more = page.more && page.keys.length > 0;
    }
    return keys;
  }

  async close(): Promise<void> {
    await this.index.close();
    await this.store.close();
    await rm(this.directory, { recursive: true });
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
