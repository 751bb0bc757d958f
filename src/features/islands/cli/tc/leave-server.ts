/**
 * `lockd tc leave` without a name. A server removes the member whose bundle the caller presents.
 * With another server's bundle it stays, and that other server soon announces itself again.
 */
import type { Credentials } from "../../../../api/credentials.ts";
import type { Lockd, LockdCall } from "../../../../api/lockd.ts";
import { reasonOf, UsageError } from "../../../../api/usage-error.ts";
import { connect } from "../../../../cli/connection/connect.ts";
import { type ConnectInput, clientConfig, selectMode } from "../../../../cli/connection/mode.ts";
import { shellWord } from "../../../../platform/text.ts";
import { parseIdentity } from "../../../../security/identities.ts";
import { explainUnavailable, statusOf } from "../../client/cluster.ts";

/** Accepts only the server of the bundle, so that no other server gets the call. */
export async function onlyToOwnServer(input: ConnectInput): Promise<ConnectInput> {
  const ids = input.credentials?.uris.filter((uri) => /^spiffe:/i.test(uri)) ?? [];
  const serverNames = ids.flatMap((id) => parseIdentity(id) ?? []);
  if (ids.length !== 1 || serverNames.length === 0) return input;
  const present = (found: Credentials): Credentials => ({
    ...(input.present?.(found) ?? found),
    serverNames,
  });
  return { ...input, present, clusterIsland: await lookUpIsland(input) };
}

/** The name in `--island` may be known only to another server, which must still be asked. */
async function lookUpIsland(input: ConnectInput): Promise<ConnectInput["clusterIsland"]> {
  const named = selectMode(input, await clientConfig(input));
  if (named.kind !== "server" || named.home === undefined) return undefined;
  const { lockd, mode } = await connect(input);
  await lockd.close();
  return mode.kind === "server"
    ? { name: named.island ?? "", endpoints: mode.endpoints }
    : undefined;
}

interface Left {
  /** The members that remain. */
  readonly endpoints: readonly string[];
  /** The server that has left; a standby does not name itself. */
  readonly self: string | undefined;
}

/** @throws UsageError if the bundle is not that of the server */
export async function leaveServer(
  lockd: Lockd,
  input: ConnectInput,
  call: LockdCall,
): Promise<Left> {
  // The server may need several attempts to notify the other members.
  const { endpoints } = await lockd.cluster
    .leave({}, { ...call, timeoutMs: 60_000 })
    .catch((error: unknown) => {
      if (reasonOf(error).includes("not for spiffe://lockd/server/")) throw otherBundle(input);
      return explainUnavailable(lockd, error);
    });
  const self = (await statusOf(lockd).catch(() => undefined))?.selfEndpoint;
  // `--server-name` replaces the name that `onlyToOwnServer` expects.
  if (self && endpoints.includes(self)) throw otherBundle(input);
  return { endpoints, self };
}

function otherBundle({ flags }: ConnectInput): UsageError {
  return new UsageError(
    "that server has not left, because the bundle is another server's; run this on its machine, " +
      "or name its bundle with --server-bundle; to make its island leave for good: " +
      `lockd tc leave ${shellWord(flags.island || "ISLAND")}`,
  );
}
