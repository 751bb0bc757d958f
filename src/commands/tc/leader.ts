import { failure } from "../../api/errors.ts";
import { clusterCalls } from "../../api/operations/cluster.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { allIslandsFlag } from "../../cli/flags.ts";
import { fieldLines, formatOf, writeResult } from "../../cli/output/output.ts";
import { clusterInput } from "../../features/islands/cli/cluster-servers.ts";
import { MultiIslandCommand } from "../../features/islands/cli/command-parts.ts";
import { clusterFlags } from "../../features/islands/cli/tc/cluster-command.ts";
import { explainUnavailable } from "../../features/islands/client/cluster.ts";
import { isoTime } from "../../platform/text.ts";

export default class TcLeader extends MultiIslandCommand {
  static override summary = "Show which server coordinates distributed transactions";
  static override description =
    "Prints its id, endpoint and term, and when its lease ends unless it is renewed. Needs a TC " +
    "client bundle. Exit code 8: there is no leader at the moment.";
  static override examples = [
    "lockd tc leader --endpoint https://eu.example:9341",
    "lockd tc leader --all-islands --json",
  ];
  static override flags = { ...clusterFlags, "all-islands": allIslandsFlag };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcLeader);
    this.input = await this.anyIsland();
    await this.onIslands(formatOf(flags), async () => {
      const { lockd } = await this.connect(await clusterInput(this.input, flags));
      const leader = await lockd.cluster
        .leader({}, this.call)
        .catch((error: unknown) => explainUnavailable(lockd, error));
      if (!leader.leaderEndpoint) throw failure("tc_unavailable", "no leader is elected yet");
      const json = writeFields(clusterCalls.leader.response, leader);
      const shown = { ...json, expires_at: isoTime(Math.floor((leader.expiresAtMs ?? 0) / 1000)) };
      await writeResult(flags, json, fieldLines(shown));
    });
  }
}
