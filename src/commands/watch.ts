import { BaseCommand } from "../cli/base-command.ts";
import { keyArgs } from "../cli/flags.ts";
import { note } from "../cli/output/output.ts";
import { waitAs, waitFlags } from "../cli/wait-flags.ts";
import {
  showChanges,
  watchedQueue,
  watchedQueueFlags,
  watchFlags,
  watchOptionsOf,
  watchQueue,
} from "../features/watch/cli/watch.ts";

export default class Watch extends BaseCommand {
  static override summary = "Show what happens: leases, commits, queues, transactions";
  static override description =
    "One line an event, one JSON object a line with --json. Reconnects by itself. With a key or " +
    "--prefix no commit is lost, whatever breaks; versions in between may be left out. -q shows " +
    "in JSON whether a queue has a message, and --messages what happens to each.";
  static override hiddenAliases = ["queue:watch", "q:watch"];
  static override examples = [
    "lockd watch orders",
    "lockd watch --prefix jobs/ --from-version 0 --json",
    "lockd watch --messages mail -s http://127.0.0.1:9341",
    "lockd watch -q mail --until-available --wait-timeout 1m",
    "lockd watch deploys --count 1 --for 5m",
  ];
  static override args = keyArgs;
  static override flags = {
    ...watchFlags,
    ...watchedQueueFlags,
    ...waitFlags("for events", "forever"),
  };

  override async run(): Promise<void> {
    const { flags: provided, args } = await this.parse(Watch);
    const older = provided["wait-timeout"] === undefined ? "for" : "wait-timeout";
    const flags = { ...provided, [older]: waitAs(`--${older}`, provided[older], provided) };
    const { key, prefix, messages, txn, all } = flags;
    const queue = watchedQueue(flags, [args.key, key, prefix, messages, txn, all], process.env);
    if (queue !== undefined) {
      const call = this.interruptibleCall();
      const { lockd } = await this.connect();
      return await watchQueue(lockd.queues, queue, call);
    }
    const namespace = flags.namespace ?? process.env.LOCKD_CLIENT_NAMESPACE;
    const watch = watchOptionsOf({ ...flags, namespace }, args.key);
    // Confirm the start on a terminal, so that a quiet key does not look like a hang.
    const announces = flags.verbose || process.stderr.isTTY === true;
    const call = this.interruptibleCall();
    const { lockd } = await this.connect();
    await showChanges(lockd.observation, watch, call, () => {
      if (announces) note("watching; Ctrl-C ends it");
    });
  }
}
