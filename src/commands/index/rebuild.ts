import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { destructiveFlags, Flags, progressFlag } from "../../cli/flags.ts";
import { progressMode } from "../../cli/output/progress.ts";
import { storeFlags } from "../../cli/serve/setting-flags.ts";
import { serverStoreTarget } from "../../cli/store/store-options.ts";
import { printRebuilds } from "../../features/query/cli/rebuild-index.ts";
import { parseTimeLimit } from "../../platform/values.ts";

export default class IndexRebuild extends BaseCommand {
  static override summary = "Rebuild the index of a namespace";
  static override description =
    "Works on the store itself (--store, LOCKD_STORE or the config file), not through a server. " +
    "Queries use the old index until the new one is complete; safe to interrupt and to repeat.";
  static override examples = [
    "lockd index rebuild -n orders --store disk:///var/lib/lockd",
    "lockd index rebuild --all",
    "lockd index rebuild --all --dry-run --json",
  ];
  static override flags = {
    ...storeFlags,
    // Redefined without its short form, because `-n` means `--namespace` here.
    "default-namespace": Flags.string({ description: "has no effect", hidden: true }),
    // No environment variable: the namespace to rebuild must be named explicitly.
    namespace: Flags.string({ char: "n", description: "the namespace" }),
    all: Flags.boolean({ description: "every namespace of the store" }),
    cleanup: Flags.boolean({
      description: "no effect: a rebuild leaves nothing behind",
      hidden: true,
      allowNo: true,
      default: true,
    }),
    ...destructiveFlags,
    ...progressFlag,
    "cleanup-delay": Flags.string({
      description: "no effect: a rebuild leaves nothing behind",
      hidden: true,
      default: "30s",
    }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(IndexRebuild);
    if ((flags.namespace === undefined) !== (flags.all === true)) {
      throw new UsageError("name one namespace with -n, or all of them with --all");
    }
    parseTimeLimit(flags["cleanup-delay"], "--cleanup-delay");
    await printRebuilds({
      ...(await serverStoreTarget(flags, process.env)),
      namespace: flags.namespace,
      dryRun: flags["dry-run"] === true,
      asJson: flags.json === true,
      progress: progressMode(flags),
      signal: this.interruptible(),
    });
  }
}
