import { clusterCalls } from "../../api/operations/cluster.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { allIslandsFlag, Flags } from "../../cli/flags.ts";
import { formatOf, writeList, writeResult } from "../../cli/output/output.ts";
import { clusterInput } from "../../features/islands/cli/cluster-servers.ts";
import { ClusterCommand, clusterFlags } from "../../features/islands/cli/tc/cluster-command.ts";
import { clusterJson, clusterText } from "../../features/islands/cli/tc/cluster-output.ts";
import { plainText } from "../../platform/text.ts";

export default class TcList extends ClusterCommand {
  static override summary = "Show members, leader, islands and voters, and what needs attention";
  static override description =
    "Shows one server's latest view. Members are the live servers. A voter takes part in " +
    "deciding distributed transactions; an island with no vote (`member` in JSON) only applies " +
    "their outcomes. LAG counts the votes and outcomes that are yet to be " +
    "sent there. While an island has old undecided transactions, no voter can delete outcomes. " +
    "An island's version is that of the server that owns its store. It is unknown while that " +
    "server is silent. " +
    "Islands are shown by their --island-name, or else as the config file or a context names them.";
  static override hiddenAliases = ["tc:ls"];
  static override examples = [
    "lockd tc list",
    "lockd tc list --endpoint https://eu.example:9341",
    "lockd tc list --island eu --json",
    "lockd tc list --rm",
  ];
  static override flags = {
    rm: Flags.boolean({ description: "list the registry instead: backend hashes and endpoints" }),
    ...clusterFlags,
    "all-islands": allIslandsFlag,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcList);
    this.input = await this.anyIsland();
    await this.onIslands(formatOf(flags), async () => {
      if (flags.rm !== true) {
        const { status, names } = await this.view(flags);
        const text = clusterText(status, names, Date.now());
        return await writeResult(flags, clusterJson(status, names), text);
      }
      const { lockd } = await this.connect(await clusterInput(this.input, flags));
      const registry = await lockd.cluster.registry({}, this.call);
      const lines = registry.backends.map(({ backendHash, endpoints }) => {
        return `${plainText(`${backendHash} ${endpoints.join(",")}`)}\n`;
      });
      const json = writeFields(clusterCalls.registry.response, registry);
      await writeList(flags, json, lines.join(""), "no backend is registered");
    });
  }
}
