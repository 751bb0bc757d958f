/**
 * `lockd tc leave` without a name. A server removes the member whose bundle the caller presents.
 * With another server's bundle it stays, and that other server soon announces itself again.
 */
import type { Credentials } from "../../../../api/credentials.ts";
import type { Lockd, LockdCall } from "../../../../api/lockd.ts";
import { withoutRetries } from "../../../../api/transport-call.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { connect } from "../../../../cli/connection/connect.ts";
import { type ConnectInput, inputAt } from "../../../../cli/connection/mode.ts";
import { note } from "../../../../cli/output/output.ts";
import { plainText, shellWord } from "../../../../platform/text.ts";
import { parseIdentity } from "../../../../security/identities.ts";
import { explainUnavailable, statusOf } from "../../client/cluster.ts";

/** Milliseconds for a member to show that it runs. */
const probeMsMax = 3_000;

/** True if the bundle's server runs at one of the endpoints; no other passes the handshake. */
async function runsAt(input: ConnectInput, endpoints: readonly string[]): Promise<boolean> {
  const ids = input.credentials?.uris.filter((uri) => /^spiffe:/i.test(uri)) ?? [];
  const serverNames = ids.flatMap((id) => parseIdentity(id) ?? []);
  if (serverNames.length !== 1) return false;
  const present = (found: Credentials): Credentials => ({
    ...(input.present?.(found) ?? found),
    serverNames,
  });
  const responses = await Promise.all(endpoints.map((at) => hashAt({ ...input, present }, at)));
  return responses.some((hash) => hash !== undefined);
}

/** The backend hash of the server there: "" for a standby, undefined if none responds. */
export async function hashAt(input: ConnectInput, endpoint: string): Promise<string | undefined> {
  // The user's --server-name is that of another server.
  const flags = { ...input.flags, "server-name": undefined };
  const typed = new Set([...input.typed, "server-name"]);
  const { lockd } = await connect(inputAt({ ...input, flags, typed }, [endpoint]));
  const call = withoutRetries({ timeoutMs: probeMsMax });
  const members = await lockd.cluster.members({}, call).catch(() => undefined);
  const status = members && (await lockd.islands.status({}, call).catch(() => undefined));
  await lockd.close();
  return members && (status?.backendHash ?? "");
}

interface Left {
  /** The members that remain. */
  readonly endpoints: readonly string[];
  /** The server that has left; a standby does not name itself. */
  readonly self: string | undefined;
}

/**
 * Any member may be told that a stopped server has left.
 * @throws UsageError if the bundle is that of another server, which runs
 */
export async function leaveServer(
  lockd: Lockd,
  input: ConnectInput,
  call: LockdCall,
): Promise<Left> {
  const status = await statusOf(lockd, withoutRetries(call)).catch(() => undefined);
  const self = status?.selfEndpoint;
  const others = self ? status.members.filter((one) => one !== self) : [];
  if ((await runsAt(input, others)) && !(await runsAt(input, [self ?? ""])))
    throw otherBundle(input);
  // The server may need several attempts to notify the other members.
  const { endpoints } = await lockd.cluster
    .leave({}, { ...call, timeoutMs: 60_000 })
    .catch((error: unknown) => explainUnavailable(lockd, error));
  if (!self || !endpoints.includes(self)) return { endpoints, self };
  // `--island` names who is to leave, while `--endpoint` may only name whom to tell.
  if (input.typed.has("island")) throw otherBundle(input);
  note(plainText(`warning: ${self} stays, because the bundle is that of another server`));
  return { endpoints, self: undefined };
}

function otherBundle({ flags }: ConnectInput): UsageError {
  return new UsageError(
    "that server has not left, because the bundle is another server's; run this on its machine, " +
      "or name its bundle with --server-bundle; to make its island leave for good: " +
      `lockd tc leave ${shellWord(flags.island || "ISLAND")}`,
  );
}
