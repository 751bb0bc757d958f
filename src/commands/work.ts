import { BaseCommand } from "../cli/base-command.ts";
import { namedDatabase } from "../cli/connection/postgres.ts";
import { Flags } from "../cli/flags.ts";
import { note } from "../cli/output/output.ts";
import { dequeueFlags, dequeueInput, queueArgs } from "../cli/queue/queue-input.ts";
import { clientEnvironment } from "../cli/run/run-environment.ts";
import { splitCommand } from "../cli/run/run-options.ts";
import { waitAs, waitFlags } from "../cli/wait-flags.ts";
import { workFlags, workOptionsOf } from "../cli/work/work-options.ts";

export default class Work extends BaseCommand {
  static override summary = "Run a command for each message of a queue";
  static override description =
    "The payload is the command's standard input, LOCKD_QUEUE_* tell the rest. Exit code 0: the " +
    "message is done; 75: later; any other: it failed. The message's lease is extended while " +
    "the command runs, and the command is killed before anyone else can get the message. On " +
    "SIGTERM or SIGINT nothing more is taken, and commands have --close-timeout to end. " +
    "--transaction: what `lockd enqueue` sends and what is changed under `lockd acquire` in the " +
    "command is committed with the message by exit code 0, and rolled back with it by any other. " +
    "--postgres: so is what `lockd sql` does.";
  static override usage = "work QUEUE [FLAGS] -- COMMAND [ARGUMENTS...]";
  static override hiddenAliases = ["queue:work", "q:work"];
  static override examples = [
    "lockd work jobs -- ./handle.sh",
    "lockd work mail --concurrency 8 --nack-delay 30s -- ./send-mail",
    "lockd work orders --transaction -- sh -c 'wrap | lockd enqueue parcels -f -'",
    "lockd work orders --transaction --islands -- lockd enqueue parcels - --island us",
    "lockd work orders --postgres postgres://app@db/shop -- sh order.sh",
    "lockd work nightly --no-wait -- sh -c 'jq .id | xargs ./rebuild'",
  ];
  static override args = queueArgs;
  static override flags = {
    ...dequeueFlags,
    ...workFlags,
    ...waitFlags("for a message", "forever"),
    "idle-exit": Flags.string({ description: "the same as --wait" }),
    quiet: Flags.boolean({ description: "suppress lockd's own messages on stderr" }),
  };

  protected override async run(): Promise<void> {
    const { own, command } = splitCommand(this.argv, "work QUEUE");
    const { flags, args } = await this.parse(Work, own);
    const idleExit = waitAs("--idle-exit", flags["idle-exit"], flags);
    const database = await namedDatabase(this.input);
    const options = workOptionsOf({ ...flags, "idle-exit": idleExit }, command, database);
    const take = dequeueInput(flags, args.queue, process.env);
    const connection = await this.connect();
    const { runWorker } = await import("../cli/work/run-worker.ts");
    process.exitCode = await runWorker({
      ...options,
      connection,
      input: this.input,
      take,
      command,
      env: clientEnvironment(flags, process.env),
      say: (text) => (flags.quiet ? undefined : note(`lockd work: ${text}`)),
    });
    // A hung call (a dead network disk) must not keep the process from exiting.
    setTimeout(() => process.exit(), options.limits.closeTimeoutMs).unref();
  }
}
