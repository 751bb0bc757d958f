import { allIslandsFlag, keyFlags, outputFlag } from "../../cli/flags.ts";
import { formatOf } from "../../cli/output/output.ts";
import { MultiIslandCommand } from "../../features/islands/cli/command-parts.ts";
import { writeNamespaceConfig } from "../../features/query/cli/query.ts";
import { firstGiven } from "../../platform/values.ts";

export default class NamespaceGet extends MultiIslandCommand {
  static override summary =
    "Show the settings of a namespace: its queries, and the case and retention of keys";
  static override description =
    "If the output has no etag, the namespace has no settings and uses the store's defaults.";
  static override hiddenAliases = ["ns:get"];
  static override examples = ["lockd namespace get -n orders", "lockd namespace get -o text"];
  static override flags = {
    namespace: keyFlags.namespace,
    output: outputFlag("json", "text"),
    "all-islands": allIslandsFlag,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(NamespaceGet);
    const namespace = firstGiven(flags.namespace);
    await this.onIslands(formatOf(flags), async () => {
      const { lockd } = await this.connect();
      const config = await lockd.queries.namespaceConfig({ namespace }, this.call);
      await writeNamespaceConfig(flags, config);
    });
  }
}
