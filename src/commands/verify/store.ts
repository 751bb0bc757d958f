import { BaseCommand } from "../../cli/base-command.ts";
import { writeResult } from "../../cli/output/output.ts";
import { serverPlace } from "../../cli/store/store-place.ts";
import { verifiedStore, verifyText } from "../../cli/store/verified-store.ts";

export default class VerifyStore extends BaseCommand {
  static override summary = "Check that a store can be trusted";
  static override description =
    "Checks a store (--store, LOCKD_STORE or the config file): directory, write, sync, " +
    "rename, locking, concurrent compare-and-swap, and what is stored. " +
    "An encrypted store is decrypted with the server bundle (--bundle or the settings). " +
    "Exit code 11 when a check fails.\n" +
    "Settings kept in a file: set -a; . ./.env.disk; set +a; lockd verify store";
  static override examples = [
    "lockd verify store --store disk:///var/lib/lockd",
    "LOCKD_STORE=disk:///srv/lockd lockd verify store --json",
  ];

  protected override async run(): Promise<void> {
    const { flags } = await this.parse(VerifyStore);
    const { store, encryption } = await serverPlace(flags, process.env);
    const report = await verifiedStore(store, encryption);
    await writeResult(flags, report, verifyText(report));
    if (!report.passed) process.exitCode = 11;
  }
}
