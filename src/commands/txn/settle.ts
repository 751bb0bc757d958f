import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, postgresFlag } from "../../cli/flags.ts";
import { txnFlags } from "../../cli/txn/txn-input.ts";
import { namedDatabase } from "../../features/sql/cli/postgres.ts";

export default class TxnSettle extends BaseCommand {
  static override summary = "Finish the transactions that wait for a database, and its outbox";
  static override description =
    "Looks up the outcome of each prepared transaction in PostgreSQL, and applies it to the " +
    "store. It also forwards the store's messages from the table lockd.outbox. Without " +
    "--take-over it is safe at any time. Every run and worker with --postgres does the same, so " +
    "this is needed only when none of them comes back. Exit code 8: some are still waiting.";
  static override examples = [
    "lockd txn settle --postgres postgres://app@db/shop",
    "lockd txn settle --postgres postgres://app@db/shop --watch",
    "lockd txn settle --postgres postgres://app@db/shop --with postgres://app@db2/billing",
    "lockd txn settle --postgres postgres://app@new-db/shop --take-over",
  ];
  static override flags = {
    postgres: postgresFlag("the deciding database"),
    with: Flags.string({
      description: "a further database of those transactions; repeatable",
      multiple: true,
      helpValue: "URL",
    }),
    watch: Flags.boolean({ description: "go on every 5s until SIGINT or SIGTERM" }),
    "take-over": Flags.boolean({
      description:
        "after a move by dump and restore, also settle what waits for the original database, " +
        "which must be out of use for good",
    }),
    output: txnFlags.output,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TxnSettle);
    if (flags["take-over"] && flags.watch) {
      throw new UsageError("--take-over settles once, and cannot be combined with --watch");
    }
    const database = await namedDatabase(this.input);
    if (database === undefined) throw new UsageError("--postgres URL is required");
    const connection = await this.connect({ ...this.input, isLongRunning: flags.watch });
    const { settle } = await import("../../features/sql/cli/settle.ts");
    process.exitCode = await settle(connection, database, flags);
  }
}
