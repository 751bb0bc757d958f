import { UsageError } from "../../../api/usage-error.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags, keyFlags, outputFlag } from "../../../cli/flags.ts";
import { writeNamespaceConfig } from "../../../features/query/cli/query.ts";
import { firstGiven } from "../../../platform/values.ts";

export default class NamespaceSetQuery extends BaseCommand {
  static override summary = "Choose how a namespace is searched";
  static override description =
    "Settings that are not named are unchanged. Takes effect on every server within 250 ms.";
  static override hiddenAliases = ["ns:set:query"];
  static override examples = [
    "lockd namespace set query -n orders --preferred index --fallback scan",
    'lockd namespace set query --preferred scan --if-match "$ETAG"',
  ];
  static override flags = {
    namespace: keyFlags.namespace,
    preferred: Flags.string({
      options: ["index", "scan"],
      description: "engine of queries that name none",
    }),
    fallback: Flags.string({
      options: ["scan", "none"],
      description: "engine to use when the preferred one is not available",
    }),
    "if-match": Flags.string({ description: "only when the configuration has this etag" }),
    output: outputFlag("json", "text"),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(NamespaceSetQuery);
    if (flags.preferred === undefined && flags.fallback === undefined) {
      throw new UsageError("nothing to change; give --preferred, --fallback or both");
    }
    const request = {
      namespace: firstGiven(flags.namespace),
      query: { preferredEngine: flags.preferred, fallbackEngine: flags.fallback },
      ifMatch: firstGiven(flags["if-match"]),
    };
    const { lockd } = await this.connect();
    const config = await lockd.queries.setNamespaceConfig(request, this.call);
    await writeNamespaceConfig(flags, config);
  }
}
