import { inFlag, inspectBundles, kindArgs } from "../../cli/auth/inspect-bundles.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { outputFlag } from "../../cli/flags.ts";
import type { BundleFamily } from "../../security/bundle-file.ts";

export default class AuthInspect extends BaseCommand {
  static override summary = "Show the names, serials, rights and expiry of bundles";
  static override description =
    "Shows the bundles of the config directory, or the files of --in, which may also be bare " +
    "certificates. Keys are never printed; storage keys are shown by their ids.";
  static override examples = [
    "lockd auth inspect",
    "lockd auth inspect server",
    "lockd auth inspect client --in worker-1.pem --json | jq -r '.[0].serial'",
  ];
  static override args = kindArgs;
  static override flags = {
    in: inFlag("file to show; may be repeated"),
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(AuthInspect);
    await inspectBundles(args.kind as BundleFamily | undefined, flags);
  }
}
