/** The ports through which an island reaches other servers and witnesses. */
import type { Cluster } from "../../../api/cluster.ts";
import type {
  DepartRequest,
  IslandsStatus,
  Revocation,
  VoterConfig,
} from "../../../api/islands.ts";
import type { PlainOperation } from "../../../api/operations/operation.ts";
import type { Records } from "../../../engine/records/records.ts";
import type { Store } from "../../../ports/store.ts";
import type { IslandListStore, ListedServer } from "./island-list.ts";

export interface PeerCall {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Other servers: over HTTP, or over the simulator's network. */
export interface Peers {
  /**
   * One attempt at one endpoint; it ends by `timeoutMs`, or promptly on `signal`.
   * @throws LockdApiError with the peer's response; any other error means that none arrived, and
   *   the call may still take effect at any time
   */
  call<Request, Result>(
    endpoint: string,
    operation: PlainOperation<Request, Result>,
    request: Request,
    call: PeerCall,
  ): Promise<Result>;
}

export interface Witness {
  /** Open for several writers; whoever opened it closes it. */
  readonly store: Store;
  /** Its URL without secrets, by which every island can open it. */
  readonly url: string;
  /** The store's location. It differs for a copy of the store, and is the same for all islands. */
  readonly place: string;
}

/** A leader whose lease is live. */
export interface Leader {
  readonly endpoint: string;
  readonly term: number;
  readonly expiresAtMs: number;
  readonly isSelf: boolean;
}

/** The engine of a server that owns its store, as membership and election see it. */
export interface ActiveIsland {
  readonly backendHash: string;
  /** For members, registry and the highest term, under names that begin with `.lockd/tc/`. */
  readonly records: Records;
  storeId(): string;
  status(): IslandsStatus;
  /** Lets an island that has left a cluster for good join one again. */
  rejoin(): Promise<void>;
}

/** One server's part in membership, election and registry. It outlives the server's engines. */
export interface ClusterNode extends Cluster {
  /** `self`, `join` and `liveMembers` are normalised endpoints; the lists are sorted. */
  readonly self: string;
  /** `--join`, and the servers of `islandList`; it changes when that list does. */
  readonly join: readonly string[];
  /** The server's `--island-name`. Only a server with a name keeps a list. */
  readonly islandName: string | undefined;
  readonly islandList: IslandListStore | undefined;
  /** Lists the servers whose islands `config` names, and drops removed ones. @throws its errors */
  recordServers(config: VoterConfig | undefined, seen: readonly ListedServer[]): Promise<void>;
  /** True after `leave`, until the server announces itself again or stops. */
  readonly hasLeft: boolean;
  /** True from `detach` to `rejoin`: the server ignores `--join`, and refuses other servers. */
  readonly isStandalone: boolean;
  /**
   * True if this island has enrolled and is not admitted yet, or has enrolled another when
   * standalone.
   */
  readonly isInvitedBack: boolean;
  /** @throws errors of the list, as does `rejoin` */
  detach(): Promise<void>;
  rejoin(): Promise<void>;
  /** Returns the function that revokes a removed island's certificates; `islands` remain. */
  planRevocation(island: DepartRequest, islands: readonly string[]): () => Promise<Revocation>;
  /** Empty after this server has left. */
  liveMembers(): readonly string[];
  /** Undefined once the lease has run out, and after this server has left. */
  liveLeader(): Leader | undefined;
  /** The term of the last leader that this server or its store has known; 0 before the first. */
  lastTerm(): number;
  /** The registry: endpoints by backend hash. */
  backends(): ReadonlyMap<string, readonly string[]>;
  /** Unregisters a backend on all members that respond. False if none of them had it. */
  forget(backendHash: string): Promise<boolean>;
  /**
   * Called when this server owns its store. Until `ended`, the node persists its records there,
   * registers the island and may lead; `changed` is called when members or leader change. If `join`
   * names no other server, this one leads by the time the call resolves, unless its store knows of
   * other live members.
   */
  activate(island: ActiveIsland, changed: () => void, ended: AbortSignal): Promise<void>;
}

/** Timeout and retries of calls to another island. */
export interface FanOutSettings {
  readonly timeoutMs: number;
  readonly attempts: number;
  readonly baseDelayMs: number;
  readonly multiplier: number;
  readonly maxDelayMs: number;
  /** How long a client waits for the attempts, which go on without it. Default: for all of them. */
  readonly clientWaitMs?: number | undefined;
}

/** The pause after a round of attempts, counted from 0. */
export function fanOutDelayMs(settings: FanOutSettings, round: number): number {
  return Math.min(settings.maxDelayMs, settings.baseDelayMs * settings.multiplier ** round);
}

/** Makes an engine an island among others; its store must be exclusive. */
export interface IslandOptions {
  readonly node: ClusterNode;
  readonly peers: Peers;
  /** @throws when the URL is wrong, or its store does not open */
  openWitness(url: string): Promise<Witness>;
  /** The store's location. A store that finds itself in another one is a copy, and has no vote. */
  readonly place: string;
  /** The store was restored from an older copy, and has no vote either. */
  readonly isRestored: boolean;
  /** The server never bootstraps a cluster; it waits until another one admits it. */
  readonly onlyJoins?: boolean | undefined;
  /** The URL of a witness that votes once there are two islands, unless the voters are named. */
  readonly witness?: string | undefined;
  /** The server's version. It is only shown to operators; no decision depends on it. */
  readonly version?: string | undefined;
  readonly fanOut: FanOutSettings;
  /** Pause between attempts to raise the watermark, below which votes are deleted. */
  readonly forgetIntervalMs: number;
  /** For tests: awaited after an outcome is applied here, before it is sent to other islands. */
  readonly beforeFanOut?: ((txnId: string) => Promise<void>) | undefined;
}
