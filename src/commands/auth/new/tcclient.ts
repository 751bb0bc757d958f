import {
  caInFlag,
  certificateOptionsOf,
  issueInto,
  newFlags,
} from "../../../cli/auth/new-bundle.ts";
import { BaseCommand } from "../../../cli/base-command.ts";

export default class AuthNewTcClient extends BaseCommand {
  static override summary = "Issue a bundle for calls between islands, and for lockd tc";
  static override description =
    "It has every right in every namespace. A server lets it coordinate transactions if it " +
    "trusts the CA for that: see lockd tc trust add, and --tc-allow-default-ca of lockd serve.";
  static override hiddenAliases = ["auth:new:tc", "auth:new:tc-client"];
  static override examples = [
    "lockd auth new tcclient",
    "lockd auth new tcclient --cn tc-eu --out /etc/lockd/tc-client.pem",
  ];
  static override flags = { ...caInFlag, ...newFlags("tc-client") };

  override async run(): Promise<void> {
    const { flags } = await this.parse(AuthNewTcClient);
    const options = certificateOptionsOf(flags, Date.now());
    const { writeClient } = await import("../../../security/issue-bundle.ts");
    await issueInto("tc-client", flags, (file, ca) => writeClient(file, ca(), options));
  }
}
