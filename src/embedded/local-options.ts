/** The options of `LocalLockd`, and the two ways to a store that they lead to. */
import type { Engine } from "../engine/engine.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import type { EncryptionOptions } from "../ports/encryption-options.ts";
import type { SharedLog } from "../ports/shared-log.ts";
import type { StoreOptions } from "../storage/open.ts";
import type { InlineSweep } from "./inline-sweep.ts";
import type { OwnerAccess, OwnerLink, OwnerOptions } from "./owner-link.ts";

/** Settings of an in-process engine; all have defaults. */
export interface InlineOptions {
  /** The client's clock. The engine uses it only if it is manual. */
  readonly clock?: ClientClock | undefined;
  readonly jsonBytesMax?: number | undefined;
  readonly defaultTtlSeconds?: number | undefined;
  readonly maxTtlSeconds?: number | undefined;
  readonly encryption?: EncryptionOptions | undefined;
  /** For a store that is a shared log. */
  readonly log?: StoreOptions["log"];
  /** Called with what the user should know, as a sentence. */
  readonly onNotice?: ((text: string, isWarning?: boolean) => void) | undefined;
  /** Refuses a store that does not exist, instead of creating it. */
  readonly mustExist?: boolean | undefined;
  /** Called when this process's share of the sweep has failed, which fails no call. */
  readonly onSweepFailure?: ((error: unknown) => void) | undefined;
}

export interface LocalLockdOptions extends InlineOptions {
  /** Store URL: `disk:///var/lib/lockd`, `aws://bucket/prefix`, `mem://`. */
  readonly store: string;
  /** Called whenever calls switch between the in-process engine and the owner. */
  readonly onRouteKind?: ((kind: "inline" | "owner") => void) | undefined;
  /** Called with a description of each change of route, for verbose output. */
  readonly onRoute?: ((text: string) => void) | undefined;
  /** How to talk to a server that owns the store. */
  readonly owner?: OwnerOptions | undefined;
  /** Further options for the owner of a shared log, by its endpoint. */
  readonly ownerAccess?: OwnerAccess | undefined;
  /** Waits for a permit, as the other commands of this machine do, before opening a shared log. */
  readonly needsPermit?: boolean | undefined;
}

export interface InlineEngine {
  readonly lockd: Engine;
  readonly log: SharedLog | undefined;
  readonly sweep: InlineSweep;
  /**
   * Reads to the end of a shared log; to be awaited before each call.
   * @param writesFirst see `SharedLog.deferCatchUp`
   * @throws store errors
   */
  catchUp(writesFirst?: boolean): Promise<void>;
  /**
   * Runs a call that may change something, and waits until all that its result rests on is durable.
   * It may have written nothing, as when another process has already enqueued its message.
   * Only a shared log needs this.
   */
  confirmed?<T>(call: () => Promise<T>): Promise<T>;
}

export interface StoreLink {
  /** Set for a shared log in a directory, whose mount may hang. */
  readonly logDirectory?: string | undefined;
  /** Undefined for a store that no server can own. */
  readonly link: OwnerLink | undefined;
  readonly isLog: boolean;
  openEngine(): Promise<InlineEngine>;
}
