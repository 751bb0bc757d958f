import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, requiredArg } from "../../cli/flags.ts";
import { islandFlags } from "../../features/islands/cli/setup/setup-flags.ts";

export default class TcInit extends BaseCommand {
  static override summary = "Make this machine the first island of a cluster, and serve it";
  static override description =
    "Creates a CA, certificates and config.yaml in the config directory, and keeps those that " +
    "exist. The store is <config-dir>/store unless --store names another. The flags of `lockd " +
    "serve` are accepted and saved, except secrets, so that a restart is plain `lockd serve`. " +
    "On a terminal it prints a token for each --invite and one for a client. It is safe to repeat.";
  static override examples = [
    "lockd tc init eu --invite us --witness 'aws://my-bucket/witness?region=eu-north-1'",
    "lockd tc init eu --self https://10.0.0.5:9341 --store disk:///var/lib/lockd --no-serve",
  ];
  static override args = { name: requiredArg("name of this island, such as eu") };
  static override flags = {
    invite: Flags.string({
      multiple: true,
      multipleNonGreedy: true,
      description: "name of an island that is to join; repeatable",
    }),
    witness: Flags.string({
      description: "URL of a store in a third place, which votes with the first two islands",
    }),
    ...islandFlags,
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TcInit);
    const { initIsland } = await import("../../features/islands/cli/setup/init-island.ts");
    process.exitCode = await initIsland(this.input, {
      name: args.name,
      invite: flags.invite ?? [],
      witness: flags.witness,
      serves: !flags["no-serve"],
      version: this.context.version,
    });
  }
}
