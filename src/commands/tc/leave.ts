import { UsageError } from "../../api/usage-error.ts";
import { Flags, optionalArg, serverBundleFlag } from "../../cli/flags.ts";
import { formatOf, note } from "../../cli/output/output.ts";
import { waitFlags, waitMsOf } from "../../cli/wait-flags.ts";
import { serverInput } from "../../features/islands/cli/cluster-servers.ts";
import {
  ClusterCommand,
  clusterFlags,
  yesFlag,
} from "../../features/islands/cli/tc/cluster-command.ts";
import { writeEndpoints } from "../../features/islands/cli/tc/cluster-output.ts";
import { leaveServer } from "../../features/islands/cli/tc/leave-server.ts";
import { plainText } from "../../platform/text.ts";

const leaveWait = "90s";

export default class TcLeave extends ClusterCommand {
  static override summary = "Make an island leave for good, or a server until its restart";
  static override description =
    "With ISLAND: it ends its transactions over islands, gives up its vote, and from then on " +
    "serves its data by itself. Its certificates are revoked, unless other servers use them. " +
    "Any island may be asked; ISLAND may be down, and needs --finish when it is back.\n" +
    "Without ISLAND: send it to the server that leaves (--endpoint, --server or --island, which " +
    "always name the server to ask), with that server's own bundle. It no " +
    "longer leads or elects, and stays out until lockd tc join or a restart. Its island and the " +
    "voters stay as they are, but if it owns its store, transactions with that island fail " +
    "meanwhile. Prints the members that remain.";
  static override examples = [
    "lockd tc leave us",
    "lockd tc leave us --finish",
    "lockd tc leave 3f9c0a1b --yes --endpoint https://eu.example:9341",
    "lockd tc leave --island us --server-bundle us.pem",
  ];
  static override args = {
    island: optionalArg("the island: name, context, endpoint, or backend hash or a prefix of it"),
  };
  static override flags = {
    yes: yesFlag,
    finish: Flags.boolean({
      description: "only free an island that left while it was down; never removes an island",
    }),
    "server-bundle": serverBundleFlag,
    ...clusterFlags,
    ...waitFlags("for the island's transactions", leaveWait),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TcLeave);
    if (args.island !== undefined) {
      const waitMs = waitMsOf(flags, leaveWait);
      const view = await this.view(flags);
      const { leaveIsland } = await import("../../features/islands/cli/tc/leave-island.ts");
      return await leaveIsland(view, args.island, flags, { waitMs, signal: this.interruptible() });
    }
    if (flags.yes || flags.finish || flags.wait || flags.block || flags["no-wait"]) {
      throw new UsageError("name the island that is to leave for good: lockd tc leave ISLAND");
    }
    const input = await serverInput(this.input, flags);
    const { lockd } = await this.connect(input);
    const { endpoints, self } = await leaveServer(lockd, input, this.call);
    await writeEndpoints(flags, endpoints);
    if (self && formatOf(flags) !== "json") {
      note(plainText(`${self} has left; its island stays until lockd tc leave ISLAND`));
    }
  }
}
