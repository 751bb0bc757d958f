/** What the `tc` commands about members, leader and voters share: flags, base classes and calls. */
import { failure, LockdApiError } from "../../../../api/errors.ts";
import type { IslandsStatus } from "../../../../api/islands.ts";
import type { Lockd } from "../../../../api/lockd.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { loadServerPaths } from "../../../../cli/auth/bundle-paths.ts";
import { type Connection, connect } from "../../../../cli/connection/connect.ts";
import { type ConnectInput, inputAt } from "../../../../cli/connection/mode.ts";
import { Flags, type ParsedFlags, serverBundleFlag, trustFlags } from "../../../../cli/flags.ts";
import { note } from "../../../../cli/output/output.ts";
import { waitFlags, waitMsOf } from "../../../../cli/wait-flags.ts";
import { SystemClock } from "../../../../platform/clock.ts";
import { plainText } from "../../../../platform/text.ts";
import {
  callLeader,
  checkIsIsland,
  joinCluster,
  statusOf,
  type WaitOptions,
} from "../../client/cluster.ts";
import { rememberIslands } from "../cluster-names.ts";
import {
  type ClusterServerFlags,
  clusterInput,
  connectPeer,
  endpointInput,
  serverInput,
} from "../cluster-servers.ts";
import { MultiIslandCommand } from "../command-parts.ts";
import { IslandNames } from "../island-names.ts";
import { joinForms } from "../setup/setup-flags.ts";

export const clusterFlags = {
  endpoint: Flags.string({
    multiple: true,
    multipleNonGreedy: true,
    description: "server to ask; repeatable; default as --server",
  }),
  ...trustFlags,
};

const leaderWait = "90s";

/** Flags of the commands that the leader carries out. */
export const leaderFlags = {
  ...clusterFlags,
  ...waitFlags("for a leader", leaderWait),
};

export const yesFlag = Flags.boolean({
  char: "y",
  description: "do not ask; required without a terminal",
});

/** One server's view of its cluster, and the connection to that server. */
export interface ClusterView {
  readonly input: ConnectInput;
  readonly connection: Connection;
  readonly status: IslandsStatus;
  readonly names: IslandNames;
}

export abstract class ClusterCommand extends MultiIslandCommand {
  protected async view(
    flags: ClusterServerFlags,
    { withRegistry = false } = {},
  ): Promise<ClusterView> {
    const input = await clusterInput(this.input, flags);
    let connection = await this.connect(input);
    let status = await statusOf(connection.lockd).catch(ownerNamedBy);
    if (typeof status !== "string" && status.selfEndpoint === "" && status.islands.length === 0) {
      status = status.leaderEndpoint ?? status;
    }
    if (typeof status === "string") {
      if (!input.typed.has("json")) note(plainText(`note: that is a standby; asking ${status}`));
      const { credentials } = connection;
      connection = await this.connect({ ...inputAt(input, [status]), credentials });
      status = await statusOf(connection.lockd);
    }
    const { lockd, mode } = connection;
    const { backends = [] } = withRegistry ? await lockd.cluster.registry({}) : {};
    const queried = mode.kind === "server" ? mode.endpoints : undefined;
    if (queried !== undefined) await rememberIslands(input.env, queried, status);
    const names = await IslandNames.of(input, { status, queried, others: backends });
    return { input, connection, status, names };
  }
}

/** The store's owner, which is all that a standby tells an ordinary client. Rethrows the rest. */
function ownerNamedBy(error: unknown): string {
  const isPassive = error instanceof LockdApiError && error.code === "node_passive";
  if (isPassive && error.leaderEndpoint) return error.leaderEndpoint;
  throw error;
}

/** A command whose change the leader carries out. */
export abstract class LeaderCommand extends ClusterCommand {
  /** How long to wait for a leader. @throws UsageError */
  protected waitMs(flags: ParsedFlags<typeof leaderFlags>): number {
    return waitMsOf(flags, leaderWait);
  }

  /** @throws tc_not_configured */
  protected override async view(flags: ClusterServerFlags, options = {}): Promise<ClusterView> {
    const view = await super.view(flags, options);
    checkIsIsland(view.status);
    return view;
  }
}

/** Runs `change` on the leader, and says on stderr why it waits, if it has to. */
export function atLeader<Result>(
  { input, connection, names }: ClusterView,
  { waitMs, signal }: Omit<WaitOptions, "clock">,
  change: (lockd: Lockd) => Promise<Result>,
): Promise<Result> {
  let noted = "";
  return callLeader(connection.lockd, change, {
    clock: new SystemClock(),
    waitMs,
    signal,
    connect: async (leader) => (await connectPeer(input, connection, leader)).lockd,
    onWait: (leader) => {
      const why =
        leader === undefined
          ? "waiting for a leader to be elected"
          : `the leader ${names.server(leader)} does not respond; waiting for it, or the next`;
      if (why !== noted && !input.typed.has("json")) note(plainText(why));
      noted = why;
    },
  }).catch((error: unknown) => Promise.reject(withNames(error, names)));
}

function withNames(error: unknown, names: IslandNames): unknown {
  if (!(error instanceof LockdApiError)) return error;
  const { code, detail } = error;
  if (code !== "invalid_voters" && code !== "tc_voters_present") return error;
  // Replace only the hashes; the endpoints in these messages are useful as they are.
  const named = detail.replace(/island [\da-f]{12}\b/g, (hash) => names.inText(hash));
  return failure(code, named, { cause: error });
}

export const announceFlags = {
  self: Flags.string({ description: "the server that joins; default its self setting" }),
  "server-bundle": serverBundleFlag,
  ...clusterFlags,
};

export interface Announcement {
  readonly self: string;
  /** Connects to the server that receives the announcement. */
  readonly input: ConnectInput;
}

/** @throws UsageError */
export async function announcement(
  provided: ConnectInput,
  flags: ParsedFlags<typeof announceFlags>,
): Promise<Announcement> {
  const text = flags.self ?? (await loadServerPaths(provided.flags, provided.env)).self();
  if (text === undefined) {
    throw new UsageError(`--self is required: the URL of the joining server; ${joinForms}`);
  }
  const self = endpointInput(text, "--self");
  const input = await serverInput(provided, flags);
  if (input.flags["disable-mtls"] === true && input.flags.server !== self) {
    throw new UsageError("joining another server needs mutual TLS; leave out --disable-mtls");
  }
  return { self, input };
}

/** Resolves when both servers are in one cluster. @throws tc_not_joined, with the reason */
export async function join(
  { self, input }: Announcement,
  other: Lockd,
  wait: Omit<WaitOptions, "clock">,
) {
  const { lockd: own } = await connect(inputAt(input, [self]));
  const withNames = async (text: string, status: IslandsStatus) =>
    (await IslandNames.of(input, { status })).inText(text);
  const options = { ...wait, self, withNames, clock: new SystemClock() };
  return await joinCluster(own, other, options).finally(() => own.close());
}
