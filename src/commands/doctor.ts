import { BaseCommand } from "../cli/base-command.ts";
import { Flags, postgresFlag } from "../cli/flags.ts";
import { writeResult } from "../cli/output/output.ts";
import { diagnosisJson, diagnosisText } from "../features/diagnostics/cli/doctor/diagnosis.ts";

/** Per request; with the default timeout and retries a dead server would stall the checks. */
const timeoutDefault = "5s";

export default class Doctor extends BaseCommand {
  static override summary = "Check this setup for problems, and suggest fixes";
  static override description =
    "Checks versions, config file, permissions, bundles (expiry, rights, " +
    "revocation), the store (with verify store, encryption and its keys, file system, space, " +
    "speed of a synced write, socket; of a shared log also who owns it and whether that server " +
    "responds) or the servers that commands would use (latency, version, clock, owner or standby " +
    "and how far behind), open files, leftovers of killed workers, the clock. With --postgres " +
    "also the database: login, schema, rights, durability, old outcome rows. Changes nothing: " +
    "its probes are removed again. Exit code 1 when something fails; with --strict also for " +
    "warnings.";
  static override examples = [
    "lockd doctor",
    "lockd doctor -s http://locks-1:9341,http://locks-2:9341",
    "lockd doctor --postgres postgres://app@db/shop",
    "lockd doctor --store aws://bucket/lockd",
    "lockd doctor --store disk:///var/lib/lockd --strict --json",
  ];
  static override flags = {
    postgres: postgresFlag("check this database too"),
    strict: Flags.boolean({ description: "exit code 1 also when there are only warnings" }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(Doctor);
    const { diagnose } = await import("../features/diagnostics/cli/doctor/diagnose.ts");
    const { databaseFindings } = await import("../features/sql/cli/database-findings.ts");
    const limits = { timeout: flags.timeout ?? timeoutDefault, retries: flags.retries ?? "-1" };
    const input = { ...this.input, flags: { ...flags, ...limits } };
    const diagnosis = await diagnose(input, this.context.version, databaseFindings);
    await writeResult(flags, diagnosisJson(diagnosis), diagnosisText(diagnosis));
    const problems = diagnosis.failures + (flags.strict ? diagnosis.warnings : 0);
    if (problems > 0) process.exitCode = 1;
  }
}
