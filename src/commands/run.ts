import { exitCodes } from "../api/error-registry.ts";
import { exitCodeOf, Interrupted, UsageError } from "../api/usage-error.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { keyArgs } from "../cli/flags.ts";
import { keyInput } from "../cli/lease/lease-input.ts";
import { noteWriter } from "../cli/output/output.ts";
import { clientEnvironment } from "../cli/run/run-environment.ts";
import { runFlags, runKeys, runOptionsOf, splitCommand } from "../cli/run/run-options.ts";
import { defaultOwner } from "../client/calls/call-options.ts";
import { runnerDatabase } from "../features/sql/cli/postgres.ts";

export default class Run extends BaseCommand {
  static override summary = "Run a command while holding a key";
  static override description =
    "Waits for the key, and exits with the command's exit code, or 5 if the key stays held. The " +
    "command is stopped before its lease expires. Its changes in the transaction $LOCKD_TXN_ID " +
    "are committed if it exits with 0, and otherwise rolled back. To change a key on another " +
    "island, it passes --island NAME. With --postgres, `lockd sql` and `lockd enqueue` join that " +
    "transaction, and the command may not decide it.";
  static override usage = "run KEY [FLAGS] -- COMMAND [ARGUMENTS...]";
  static override examples = [
    "lockd run nightly -- ./backup.sh",
    "lockd run deploy --no-wait --ttl 1m -- make deploy",
    "lockd run builds --slots 3 --limit 10m -- make",
    "lockd run backup --at-most-once-per 1d --linger 1h -- ./backup.sh",
    "lockd run accounts/a --also accounts/b -- ./transfer.sh",
    "lockd run accounts/a --also accounts/b@us -- ./transfer.sh",
    "lockd run billing --postgres postgres://app@db/shop -- ./bill.sh",
    "lockd run report -- sh -c 'date | ./report | lockd update --type raw'",
    "lockd run etl -- sh -c './etl && lockd enqueue done --txn-id $LOCKD_TXN_ID'",
  ];
  static override args = keyArgs;
  static override flags = runFlags;

  override async run(): Promise<void> {
    const { env } = process;
    const { own, command } = splitCommand(this.argv);
    const { flags, args } = await this.parse(Run, own);
    if (this.input.typed.has("namespace") && !(args.key ?? flags.key ?? env.LOCKD_CLIENT_KEY)) {
      throw new UsageError("there is no key: -n names a namespace; not to wait, write --no-wait");
    }
    const options = runOptionsOf(flags);
    const keys = runKeys(keyInput(flags, args.key, env), flags.also ?? [], flags.slots);
    const connection = await this.connect();
    const { startRun } = await import("../cli/run/start-run.ts");
    const acquire = { ...options.acquire, owner: flags.owner ?? defaultOwner() };
    const run = { ...options, command, keys, acquire };
    const overIslands = flags.islands || keys.some(({ islandName }) => islandName !== undefined);
    const islands = overIslands
      ? await import("../features/islands/cli/runner-islands.ts")
      : undefined;
    process.exitCode = await startRun(run, {
      connection,
      input: this.input,
      call: this.call,
      database: await runnerDatabase(this.input),
      env: clientEnvironment(flags, env),
      withIslands: islands?.withIslands,
      say: noteWriter(flags.quiet, "lockd run"),
      sayWaiting: noteWriter(flags.quiet || flags.json, "lockd run"),
    }).catch(async (error: unknown) => {
      if (error instanceof Interrupted) {
        // Closing waits for a store that is still being opened, which may take minutes.
        process.exitCode = exitCodeOf(error);
        this.exitWithin(options.closeTimeoutMs);
      }
      if (exitCodeOf(error) !== exitCodes.wouldBlock) throw error;
      const exitCode = options.busyExitCode ?? exitCodes.wouldBlock;
      if (!flags.quiet || flags.json) await this.reportFailure(error, exitCode);
      return exitCode;
    });
    this.exitWithin(options.closeTimeoutMs);
  }
}
