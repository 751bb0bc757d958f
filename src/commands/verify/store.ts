import { BaseCommand } from "../../cli/base-command.ts";
import { loadConfig } from "../../cli/connection/config-file.ts";
import { outputFlag } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";
import { haOptionsOf } from "../../cli/serve/ha-options.ts";
import { storeFlags } from "../../cli/serve/setting-flags.ts";
import { flagSettings, readSettings } from "../../cli/serve/settings.ts";
import { serverStoreTarget } from "../../cli/store/store-options.ts";
import { verifyText } from "../../features/diagnostics/cli/verify-output.ts";
import { verifyStoreAndTransactions } from "../../features/diagnostics/embedded/verify-store.ts";

export default class VerifyStore extends BaseCommand {
  static override summary = "Check that a store can be trusted";
  static override description =
    "Checks the store of a server's settings (--store, LOCKD_STORE or the config file). " +
    "A local directory: write, sync, rename, locking, concurrent compare-and-swap. A bucket or a " +
    "shared directory: rights, that a name can be created only once, clocks, lifecycle rules " +
    "or mount options. PostgreSQL: the same, with its settings and replicas. " +
    "Then what is stored; an encrypted store is decrypted with the server " +
    "bundle (--bundle or the settings). Works beside a server and removes its probes; a missing " +
    "Azure container or table is made. Exit code 11 when a check fails; a warning, as for " +
    "a service that can be unsafe, leaves it at 0.\n" +
    "Settings kept in a file such as .env.azure or .env.disk: " +
    "set -a; . ./.env.azure; set +a; lockd verify store";
  static override examples = [
    "lockd verify store --store disk:///var/lib/lockd",
    "LOCKD_STORE=disk:///srv/lockd lockd verify store --json",
    "LOCKD_S3_ACCESS_KEY_ID=ID LOCKD_S3_SECRET_ACCESS_KEY=SECRET " +
      "lockd verify store --store s3://minio:9000/bucket/lockd",
    "lockd verify store --store aws://bucket/lockd --aws-region eu-north-1",
    "LOCKD_AZURE_ACCOUNT_KEY=KEY lockd verify store --store azure://account/container/lockd",
    "PGPASSWORD=SECRET lockd verify store --store postgres://app@db/shop",
  ];
  static override flags = { ...storeFlags, output: outputFlag("text", "json") };

  override async run(): Promise<void> {
    const { flags } = await this.parse(VerifyStore);
    const { env } = process;
    const target = await serverStoreTarget(flags, env);
    const config = await loadConfig(flags.config, env);
    const settings = readSettings({ flags: flagSettings(flags), env, config });
    const ofLog = target.log && { leaseMs: haOptionsOf(settings, target.store).leaseMs };
    const report = await verifyStoreAndTransactions({
      ...target,
      ...ofLog,
      signal: this.interruptible(),
    });
    await writeResult(flags, report, verifyText(report));
    if (!report.passed) process.exitCode = 11;
  }
}
