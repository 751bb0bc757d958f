import { BaseCommand } from "../../cli/base-command.ts";
import { serverInput } from "../../cli/connection/cluster-servers.ts";
import { serverBundleFlag } from "../../cli/flags.ts";
import { formatOf, note } from "../../cli/output/output.ts";
import { clusterFlags } from "../../cli/tc/cluster-command.ts";
import { writeEndpoints } from "../../cli/tc/cluster-output.ts";
import { explainUnavailable, statusOf } from "../../client/admin/cluster.ts";
import { plainText } from "../../platform/text.ts";

export default class TcLeave extends BaseCommand {
  static override summary = "Remove a server from the members of its cluster";
  static override description =
    "Send it to the server that leaves, with that server's own bundle. It no longer leads or " +
    "elects, and stays out until lockd tc join or a restart. Its island and the voters stay as " +
    "they are; see lockd tc remove. Prints the members that remain.";
  static override examples = [
    "lockd tc leave --endpoint https://us.example:9341",
    "lockd tc leave --island us --server-bundle us.pem",
  ];
  static override flags = { "server-bundle": serverBundleFlag, ...clusterFlags };

  protected override async run(): Promise<void> {
    const { flags } = await this.parse(TcLeave);
    const { lockd } = await this.connect(await serverInput(this.input, flags));
    // The server may need several attempts to notify the other members.
    const { endpoints } = await lockd.cluster
      .leave({}, { ...this.call, timeoutMs: 60_000 })
      .catch((error: unknown) => explainUnavailable(lockd, error));
    await writeEndpoints(flags, endpoints);
    const { selfEndpoint: queried } = await statusOf(lockd).catch(() => ({ selfEndpoint: "" }));
    if (!queried) return;
    if (endpoints.includes(queried)) {
      const effect = "a server that still runs announces itself again; send this to that one";
      note(plainText(`warning: the bundle is not that of ${queried}, and ${effect}`));
    } else if (formatOf(flags) !== "json") {
      note(plainText(`${queried} has left; its island stays until lockd tc remove`));
    }
  }
}
