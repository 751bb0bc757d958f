/** The options of `LocalLockd`, and the link to the store's owner that they lead to. */

import type { OwnerAccess } from "../features/shared-log/embedded/owner-prober.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import { type InlineEngine, type InlineOptions, openInlineEngine } from "./inline-engine.ts";
import type { OwnerLink, OwnerOptions } from "./owner-link.ts";
import { OwnerSocket } from "./owner-socket.ts";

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

export interface StoreLink {
  /** Undefined for a store that no server can own. */
  readonly link: OwnerLink | undefined;
  readonly isLog: boolean;
  openEngine(): Promise<InlineEngine>;
}

/** Sends no request. @throws invalid_store */
export async function openLink(
  options: LocalLockdOptions,
  clock: ClientClock,
  onDied: () => void,
): Promise<StoreLink> {
  const { locationOf } = await import("../storage/store-location.ts");
  const { store, log = {}, onRoute = () => {}, onNotice = () => {} } = options;
  const location = await locationOf(store);
  const owner = { ...options.owner, clock };
  if (location.kind !== "log") {
    const link =
      location.kind === "sqlite" ? new OwnerSocket(location.directory, owner, onDied) : undefined;
    return { link, isLog: false, openEngine: () => openInlineEngine(store, options) };
  }
  const { LogOwnerLink } = await import("../features/shared-log/embedded/log-owner-link.ts");
  const access: OwnerAccess = async (endpoint) => ({
    ...owner,
    ...(await options.ownerAccess?.(endpoint)),
  });
  const link = new LogOwnerLink({
    store,
    url: location.url,
    log,
    clock,
    access,
    onRoute,
    onNotice,
  });
  let { needsPermit = false } = options;
  const open = (isCrowded: boolean): Promise<InlineEngine> =>
    openInlineEngine(store, {
      ...options,
      log: { ...log, isCrowded, stopsAtOwner: !link.wasFree },
    });
  const openEngine = async (): Promise<InlineEngine> => {
    if (!needsPermit) return await open(false);
    // A later opening may be for a renewal, which must not wait.
    needsPermit = false;
    const { openWithPermit, waitQueueOf } = await import(
      "../features/shared-log/embedded/command-permit.ts"
    );
    const queue = await waitQueueOf(location.url, log.settings?.env ?? process.env);
    return await openWithPermit({ queue, clock, signal: link.closing }, open);
  };
  return { link, isLog: true, openEngine };
}
