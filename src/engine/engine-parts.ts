import type { TokenFloor } from "./backup/restore-mark.ts";
import type { KeyRepository } from "./keys/key-repository.ts";
import type { WaitingRoom } from "./keys/leases/waiting-room.ts";
import type { ChangeDraft } from "./observe/record-changes.ts";
import type { EngineOptions } from "./options.ts";
import type { NamespaceIndex } from "./query/candidates.ts";
import type { EngineQueues } from "./queues/engine-queues.ts";
import type { EngineTransactions } from "./transactions/engine-transactions.ts";

/** What the facets of one engine (keys, attachments, queries, queues, transactions) share. */
export interface EngineParts {
  readonly options: EngineOptions;
  readonly shell: KeyRepository;
  readonly tokenFloor: TokenFloor;
  /** This and the next four are created on first use. */
  readonly index: () => NamespaceIndex | undefined;
  readonly transactions: () => EngineTransactions;
  readonly queues: () => EngineQueues;
  readonly room: () => WaitingRoom;
  readonly lql: () => Promise<typeof import("./lql-code.ts")>;
  /** Deletes unreferenced objects after a short delay. */
  readonly discard: (objects: readonly string[]) => void;
  /**
   * Awaited before a certificate enters a transaction, whose leases may be from before startup.
   * Loads them once, and waits a second at most for that. @throws store errors
   */
  readonly loadLeases: () => Promise<void> | undefined;
  /** Throws `shutdown_draining` while draining. */
  readonly refuseWhenDraining: () => void;
  /** Publishes a change event; `make` is called only if a change stream was ever opened. */
  readonly publish: (make: () => ChangeDraft | undefined) => void;
}
