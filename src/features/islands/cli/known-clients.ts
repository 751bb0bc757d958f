/** What a server's host knows of certificates beyond its bundle: islands and enrolled clients. */
import type { LockdCall } from "../../../api/call.ts";
import { mergeClients } from "../../../api/client-serials.ts";
import type { Lockd } from "../../../api/lockd.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { EnrolledClient, Unconfirmed } from "../../../api/revocations.ts";
import type { RevokingCluster } from "../../../cli/auth/revoke-certificates.ts";
import {
  namesStore,
  onServersStore,
  type ServerHost,
} from "../../../cli/auth/store-revocations.ts";
import type { ConnectInput } from "../../../cli/connection/mode.ts";
import { readServer } from "../../../security/bundle-file.ts";
import type { ListedServer } from "../ports/island-list.ts";
import { readEnrolled } from "../security/enrolled-clients.ts";

/** Undefined for a damaged list, which must not keep anybody from revoking. */
async function islandFileOf({ home }: ServerHost) {
  const { IslandFile } = await import("../storage/island-file.ts");
  return orUndefined(() => new IslandFile(home));
}

export interface KnownClients {
  readonly clients: readonly EnrolledClient[];
  readonly revoked: ReadonlySet<string>;
  readonly hasStore: boolean;
  /** Why the store could not be read. */
  readonly failure: unknown;
}

/** Those in the issuer's file and in the store. Never rejects. */
export async function knownClients(input: ConnectInput, host: ServerHost, call?: LockdCall) {
  const { source, directory, isOwn } = host;
  const islands = await islandFileOf(host);
  const [asked] = await Promise.allSettled([
    isOwn || namesStore(input)
      ? onServersStore(input, source, (lockd) => lockd.revocations.clients({}, call))
      : undefined,
  ]);
  const stored = asked.status === "fulfilled" ? asked.value : undefined;
  const denylist = orUndefined(() => readServer(source).denylist) ?? [];
  return {
    clients: mergeClients(readEnrolled(directory), stored?.clients ?? []),
    revoked: new Set([
      ...denylist,
      ...(islands?.current.revoked ?? []),
      ...(stored?.serials ?? []),
    ]),
    hasStore: stored !== undefined,
    failure: asked.status === "rejected" ? asked.reason : undefined,
  } satisfies KnownClients;
}

/** The part of the cluster in `auth revoke`. */
export async function revokingCluster(
  host: ServerHost,
  input: ConnectInput,
): Promise<RevokingCluster> {
  const file = await islandFileOf(host);
  const servers = file?.current.servers ?? [];
  return {
    servers,
    revoked: file && { path: file.path, serials: file.current.revoked },
    clients: () => knownClients(input, host),
    others: (lockd) => otherIslands(lockd, servers),
  };
}

async function otherIslands(lockd: Lockd, listed: readonly ListedServer[]): Promise<Unconfirmed[]> {
  const status = await lockd.islands.status({}).catch(() => undefined);
  const reason = "no server of this store has passed it on";
  const others = (status?.config?.islands ?? []).filter((hash) => hash !== status?.backendHash);
  return others.map((hash) => {
    const seen = status?.islands.find(({ backendHash }) => backendHash === hash);
    const server = listed.find(({ backendHash }) => backendHash === hash);
    const endpoint = server?.endpoint ?? seen?.endpoints?.[0] ?? hash;
    return { island: server?.name ?? seen?.name, endpoint, reason };
  });
}
