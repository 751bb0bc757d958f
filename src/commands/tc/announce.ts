import { BaseCommand } from "../../cli/base-command.ts";
import { announceFlags, announcement } from "../../features/islands/cli/tc/cluster-command.ts";
import { writeEndpoints } from "../../features/islands/cli/tc/cluster-output.ts";

export default class TcAnnounce extends BaseCommand {
  static override summary = "Announce a server to another one, and print the members";
  static override description =
    "The first step of lockd tc join, without its checks and its wait. The server bundle " +
    "identifies the announced server.";
  static override examples = [
    "lockd tc announce --self https://us.example:9341 --endpoint https://eu.example:9341",
    "lockd tc announce --island eu --server-bundle us.pem --json",
  ];
  static override flags = announceFlags;

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcAnnounce);
    const { self, input } = await announcement(this.input, flags);
    const { lockd } = await this.connect(input);
    const { endpoints } = await lockd.cluster.announce({ selfEndpoint: self }, this.call);
    await writeEndpoints(flags, endpoints);
  }
}
