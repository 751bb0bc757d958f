import { BaseCommand } from "../../cli/base-command.ts";
import { outputFlag, serverBundleFlag } from "../../cli/flags.ts";

export default class AuthClients extends BaseCommand {
  static override summary = "List the enrolled clients with their rights and expiry";
  static override description =
    "Run it on the host of any server of the cluster. Each row is one use of `lockd connect`, " +
    "with its newest certificate. A superseded one is valid until it expires, but is no longer " +
    "renewed. Bundles of `lockd auth new client` are not listed.";
  static override examples = ["lockd auth clients", "lockd auth clients --json"];
  static override flags = { "server-in": serverBundleFlag, output: outputFlag("text", "json") };

  override async run(): Promise<void> {
    const { flags } = await this.parse(AuthClients);
    const { listClients } = await import("../../features/islands/cli/list-clients.ts");
    await listClients(flags, this.input);
  }
}
