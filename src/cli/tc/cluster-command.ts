/** What the commands about members, leader and voters have in common. */
import { failure, LockdApiError, LockdTransportError } from "../../api/errors.ts";
import type { IslandsStatus } from "../../api/islands.ts";
import type { Lockd } from "../../api/lockd.ts";
import { describeFailure, plainText } from "../../platform/text.ts";
import { BaseCommand } from "../base-command.ts";
import type { Connection } from "../connection/connect.ts";
import type { ConnectInput } from "../connection/mode.ts";
import { Flags, type Given, trustFlags } from "../flags.ts";
import { note } from "../output/output.ts";
import { pauseOrAbort } from "../pause.ts";
import { waitFlags, waitMsOf } from "../wait-flags.ts";
import { IslandNames } from "./island-names.ts";
import { clusterInput, connectPeer, inputAt, type ReachFlags } from "./reach.ts";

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

/** One server's view of its cluster, and the way there. */
export interface ClusterView {
  readonly input: ConnectInput;
  readonly connection: Connection;
  readonly status: IslandsStatus;
  readonly names: IslandNames;
}

export abstract class ClusterCommand extends BaseCommand {
  protected async view(flags: ReachFlags, { withRegistry = false } = {}): Promise<ClusterView> {
    const input = await clusterInput(this.input, flags);
    let connection = await this.connect(input);
    let status = await statusOf(connection.lockd);
    const { leaderEndpoint: leader, selfEndpoint, islands } = status;
    if (selfEndpoint === "" && islands.length === 0 && leader !== undefined) {
      if (!input.typed.has("json")) note(plainText(`note: that is a standby; asking ${leader}`));
      const { credentials } = connection;
      connection = await this.connect({ ...inputAt(input, [leader]), credentials });
      status = await statusOf(connection.lockd);
    }
    const { lockd, mode } = connection;
    const { backends = [] } = withRegistry ? await lockd.cluster.registry({}) : {};
    const asked = mode.kind === "server" ? mode.endpoints : undefined;
    const names = await IslandNames.of(input, { status, asked, others: backends });
    return { input, connection, status, names };
  }
}

/** A command whose change the leader carries out. */
export abstract class LeaderCommand extends ClusterCommand {
  /** How long to wait for a leader. @throws UsageError */
  protected waitMs(flags: Given<typeof leaderFlags>): number {
    return waitMsOf(flags, leaderWait);
  }

  /** @throws tc_not_configured */
  protected override async view(flags: ReachFlags, options = {}): Promise<ClusterView> {
    const view = await super.view(flags, options);
    checkIsIsland(view.status);
    return view;
  }
}

/** A standby, and any server asked with a certificate without claims, tell it in two parts. */
export async function statusOf(lockd: Lockd): Promise<IslandsStatus> {
  try {
    return await lockd.islands.status({});
  } catch (error) {
    const { code } = describeFailure(error);
    if (code !== "node_passive" && code !== "namespace_forbidden") throw error;
    const { endpoints: members, ...seen } = await lockd.cluster.members({});
    const leader = members.length === 0 ? undefined : await lockd.cluster.leader({});
    const { leaderEndpoint, term, expiresAtMs: leaderExpiresAtMs } = leader ?? {};
    // Neither part says whose view it is.
    const whose = { backendHash: "", selfEndpoint: members.length === 0 ? undefined : "" };
    return { ...seen, ...whose, members, leaderEndpoint, term, leaderExpiresAtMs };
  }
}

/** @throws tc_not_configured for a server that takes no part in any cluster */
export function checkIsIsland({ selfEndpoint }: IslandsStatus, who = "this server"): void {
  if (selfEndpoint !== undefined) return;
  throw failure("tc_not_configured", `${who} runs without --self, and belongs to no cluster`);
}

/** Rethrows; a server without `--self` says `tc_unavailable` too, though no retry will help. */
export async function explainUnavailable(lockd: Lockd, error: unknown): Promise<never> {
  const isUnavailable = describeFailure(error).code === "tc_unavailable";
  const status = isUnavailable ? await statusOf(lockd).catch(() => undefined) : undefined;
  if (status !== undefined) checkIsIsland(status);
  throw error;
}

export const pollMs = 250;

/** Does `change` at the leader, and waits while there is none or it does not answer. */
export async function atLeader<Result>(
  { input, connection, names }: ClusterView,
  { waitMs, signal }: { readonly waitMs: number; readonly signal: AbortSignal },
  change: (lockd: Lockd) => Promise<Result>,
): Promise<Result> {
  const endMs = performance.now() + waitMs;
  let noted = "";
  for (;;) {
    let leader: string | undefined;
    try {
      return await change(connection.lockd).catch(async (error: unknown) => {
        leader = leaderNamedBy(error);
        if (leader === undefined) throw error;
        const { lockd } = await connectPeer(input, connection, leader);
        return await change(lockd).finally(() => lockd.close());
      });
    } catch (error) {
      const isSilent = leader !== undefined && error instanceof LockdTransportError && !error.fatal;
      const isElecting =
        leaderNamedBy(error) !== undefined ||
        (describeFailure(error).code === "tc_unavailable" &&
          (await statusOf(connection.lockd)).leaderEndpoint === undefined);
      if (!isSilent && !isElecting) throw withNames(error, names);
      if (performance.now() + pollMs > endMs) throw error;
      const why = isSilent
        ? `the leader ${names.server(leader ?? "")} does not answer; waiting for it, or the next`
        : "waiting for a leader to be elected";
      if (why !== noted && !input.typed.has("json")) note(plainText(why));
      noted = why;
      if (!(await pauseOrAbort(pollMs, signal))) throw signal.reason;
    }
  }
}

function withNames(error: unknown, names: IslandNames): unknown {
  if (!(error instanceof LockdApiError)) return error;
  const { code, detail } = error;
  if (code !== "invalid_voters" && code !== "tc_voters_present") return error;
  // Only the hashes: where an island answers is worth reading.
  const named = detail.replace(/island [\da-f]{12}\b/g, (hash) => names.inText(hash));
  return failure(code, named, { cause: error });
}

function leaderNamedBy(error: unknown): string | undefined {
  const isRefusal = error instanceof LockdApiError && error.code === "tc_not_leader";
  return isRefusal ? error.leaderEndpoint : undefined;
}
