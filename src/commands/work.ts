import { BaseCommand } from "../cli/base-command.ts";
import { Flags } from "../cli/flags.ts";
import { note } from "../cli/output/output.ts";
import { dequeueFlags, dequeueInput, queueArgs } from "../cli/queue/queue-input.ts";
import { clientEnvironment } from "../cli/run/run-environment.ts";
import { splitCommand } from "../cli/run/run-options.ts";
import { waitAs, waitFlags } from "../cli/wait-flags.ts";
import { workFlags, workOptionsOf } from "../cli/work/work-options.ts";
import { runnerDatabase } from "../features/sql/cli/postgres.ts";

export default class Work extends BaseCommand {
  static override summary = "Run a command for each message of a queue";
  static override description =
    "The command gets the payload on standard input, and the message's details in LOCKD_QUEUE_* " +
    "variables. Its exit code 0 acknowledges the message, 75 defers it, and any other counts as " +
    "a failure; the code that --permanent-exit names makes a dead letter at once. The " +
    "message's lease is extended while the command runs, and the command is " +
    "stopped before that lease expires. On SIGTERM or SIGINT the worker takes no more messages, " +
    "and commands have --close-timeout to end. With --transaction, exit code 0 commits the ack " +
    "together with the messages that the command enqueues and the keys that it changes; any " +
    "other rolls them back. --postgres adds the statements of `lockd sql` to that transaction.";
  static override usage = "work QUEUE [FLAGS] -- COMMAND [ARGUMENTS...]";
  static override hiddenAliases = ["queue:work", "q:work"];
  static override examples = [
    "lockd work jobs -- ./handle.sh",
    "lockd work mail --concurrency 8 --nack-delay 30s --limit 10m -- ./send-mail",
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

  override async run(): Promise<void> {
    const { own, command } = splitCommand(this.argv, "work QUEUE");
    const { flags, args } = await this.parse(Work, own);
    const idleExit = waitAs("--idle-exit", flags["idle-exit"], flags);
    const database = await runnerDatabase(this.input);
    const options = workOptionsOf({ ...flags, "idle-exit": idleExit }, command, database);
    const take = dequeueInput(flags, args.queue, process.env);
    const connection = await this.connect();
    const { runWorker } = await import("../cli/work/run-worker.ts");
    const islands = flags.islands
      ? await import("../features/islands/cli/runner-islands.ts")
      : undefined;
    process.exitCode = await runWorker({
      ...options,
      connection,
      input: this.input,
      withIslands: islands?.withIslands,
      take,
      command,
      env: clientEnvironment(flags, process.env),
      say: (text) => (flags.quiet ? undefined : note(`lockd work: ${text}`)),
    });
    this.exitWithin(options.limits.closeTimeoutMs);
  }
}
