/** What a server's host knows of certificates: its bundle, its cluster and the enrolled clients. */
import path from "node:path";
import type { LockdCall } from "../../../api/call.ts";
import { mergeClients } from "../../../api/client-serials.ts";
import { LockdConfigError } from "../../../api/errors.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { EnrolledClient } from "../../../api/revocations.ts";
import { loadServerPaths } from "../../../cli/auth/bundle-paths.ts";
import { namesStore, onServersStore } from "../../../cli/auth/store-revocations.ts";
import type { ConnectInput } from "../../../cli/connection/mode.ts";
import type { FormatFlags } from "../../../cli/output/output.ts";
import { configDirectory } from "../../../platform/files/home-directory.ts";
import { bundleExists, readServer } from "../../../security/bundle-file.ts";
import { filesOfBundle, isSeparate } from "../../../security/separate-files.ts";
import { readEnrolled } from "../security/enrolled-clients.ts";

export interface SourceFlags extends FormatFlags {
  readonly config?: string | undefined;
  readonly bundle?: string | undefined;
  readonly "server-in"?: string | undefined;
}

export type ServerHost = Awaited<ReturnType<typeof sourceOf>>;

/** Finds the server's bundle, and the list of islands beside it. @throws invalid_bundle */
export async function sourceOf(flags: SourceFlags, env: NodeJS.ProcessEnv) {
  const paths = await loadServerPaths(flags, env);
  const provided = flags["server-in"] ?? flags.bundle;
  const source = paths.bundle(provided);
  if (!isSeparate(source) && !bundleExists(source)) {
    const advice =
      "use the server's config directory or --config, or name its bundle with --server-in; for " +
      "separate files, pass its --tls-cert, --tls-key and --tls-ca, and --server URL";
    throw new LockdConfigError("invalid_bundle", `bundle ${source} not found: ${advice}`, {
      cause: { code: "ENOENT" },
    });
  }
  const directory = path.dirname(filesOfBundle(source)[0] ?? source);
  // Another bundle may belong to another cluster than the store of this host's settings.
  const isOwn = provided === undefined || source === paths.bundle();
  const home = (isOwn && orUndefined(() => configDirectory(env))) || directory;
  const { IslandFile } = await import("../storage/island-file.ts");
  // A damaged list must not keep anybody from revoking.
  return { paths, source, directory, isOwn, islands: orUndefined(() => new IslandFile(home)) };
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
  const { source, directory, isOwn, islands } = host;
  const [asked] = await Promise.allSettled([
    isOwn || namesStore(input)
      ? onServersStore(input, source, async (lockd) => ({
          ...(await lockd.revocations.clients?.({}, call)),
        }))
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
