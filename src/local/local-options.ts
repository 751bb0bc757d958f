/** What a store without a named server is opened with, and the way to its owner that follows. */
import type { ClientClock } from "../host/client-ports.ts";
import type { InlineOptions } from "./inline-engine.ts";
import type { OwnerAccess } from "./owner-approach.ts";
import type { OwnerLink, OwnerOptions } from "./owner-link.ts";
import { OwnerSocket } from "./owner-socket.ts";

export interface LocalLockdOptions extends InlineOptions {
  /** Store URL: `disk:///var/lib/lockd`, `aws://bucket/prefix`, `mem://`. */
  readonly store: string;
  /** Called whenever calls switch between the in-process engine and the owner. */
  readonly onCarrier?: ((carrier: "inline" | "owner") => void) | undefined;
  /** Called with each step towards the owner or the store, for those who want details. */
  readonly onRoute?: ((text: string) => void) | undefined;
  /** How to talk to a server that owns the store. */
  readonly owner?: OwnerOptions | undefined;
  /** More of that, for the owner of a shared log. */
  readonly ownerAccess?: OwnerAccess | undefined;
  readonly clock?: ClientClock | undefined;
}

export interface OpenedLink {
  /** Undefined for a store that no server can own. */
  readonly link: OwnerLink | undefined;
  readonly isLog: boolean;
  /** What the next engine opens a shared log with. */
  logOptions(): InlineOptions["log"];
}

/** Sends no request. @throws invalid_store */
export async function openLink(
  options: LocalLockdOptions,
  clock: ClientClock,
  onDied: () => void,
): Promise<OpenedLink> {
  const { placeOf } = await import("../storage/store-place.ts");
  const { store, log = {}, onRoute = () => {}, onNotice = () => {} } = options;
  const place = await placeOf(store);
  const owner = { ...options.owner, clock };
  if (place.kind !== "log") {
    const link =
      place.kind === "sqlite" ? new OwnerSocket(place.directory, owner, onDied) : undefined;
    return { link, isLog: false, logOptions: () => log };
  }
  const { LogOwnerLink } = await import("./log-owner-link.ts");
  const access: OwnerAccess = async (endpoint) => ({
    ...owner,
    ...(await options.ownerAccess?.(endpoint)),
  });
  const link = new LogOwnerLink({ store, log, clock, access, onRoute, onNotice });
  return { link, isLog: true, logOptions: () => ({ ...log, stopsAtOwner: !link.wasFree }) };
}
