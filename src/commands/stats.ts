import { writeFields } from "../api/operations/fields.ts";
import { queueCalls } from "../api/operations/queues.ts";
import { withQueueTarget } from "../cli/connection/exported-target.ts";
import { allIslandsFlag, outputFlag } from "../cli/flags.ts";
import { fieldLines, formatOf, writeResult } from "../cli/output/output.ts";
import { queueArgs, queueFlags, queueInput } from "../cli/queue/queue-input.ts";
import { MultiIslandCommand } from "../features/islands/cli/command-parts.ts";

export default class Stats extends MultiIslandCommand {
  static override summary = "Show a queue's first message and its waiting consumers";
  static override description = "Changes nothing. For message counts see `lockd queue ls`.";
  static override hiddenAliases = ["queue:stats", "q:stats"];
  static override examples = ["lockd stats jobs", "lockd stats -q jobs -o text"];
  static override args = queueArgs;
  static override flags = {
    ...queueFlags,
    output: outputFlag("json", "text"),
    "all-islands": allIslandsFlag,
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Stats);
    const address = queueInput(flags, args.queue, process.env);
    // A named queue is looked up at the shell's usual target, not where the last message was
    // dequeued.
    const isNamed = (args.queue ?? flags.queue) !== undefined;
    const messageId = isNamed ? undefined : process.env.LOCKD_QUEUE_MESSAGE_ID;
    await this.onIslands(formatOf(flags), async () => {
      const { lockd } = await this.connect(withQueueTarget(this.input, messageId));
      const stats = await lockd.queues.stats(address, this.call);
      const json = writeFields(queueCalls.stats.response, stats);
      const value = { ...json, correlation_id: undefined, head_age_seconds: stats.headAgeSeconds };
      await writeResult(flags, value, fieldLines(value));
    });
  }
}
