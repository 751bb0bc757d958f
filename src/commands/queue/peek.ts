import { pagesOf } from "../../api/call.ts";
import type { QueuedMessage } from "../../api/observation.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { queuedMessage } from "../../api/operations/observation.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags } from "../../cli/flags.ts";
import { formatOf, note, writeList } from "../../cli/output/output.ts";
import { messageTable } from "../../cli/queue/message-table.ts";
import { onlyQueue, operateFlags } from "../../cli/queue/operate.ts";
import { queueArgs, wholeInput } from "../../cli/queue/queue-input.ts";
import { problemLines } from "../../cli/queue/queue-problems.ts";
import { warnOfStoreClock } from "../../cli/store/store-clock.ts";

export default class QueuePeek extends BaseCommand {
  static override summary = "List the messages of a queue, oldest first, without taking them";
  static override description =
    "UNTIL is the end of a message's delay or of its delivery, and OWNER the consumer that holds " +
    "it. UNTIL is 'decided' while a prepared transaction holds the message. A ready message may " +
    "still wait for an earlier one of its group. STARTED is when the delivery began, and " +
    "PAYLOAD the beginning of the payload. PROGRESS appears if a running job has reported some, " +
    "and RETRYING AFTER, with the last error, if a message waits for a retry.";
  static override hiddenAliases = ["q:peek"];
  static override examples = [
    "lockd queue peek jobs",
    "lockd queue peek jobs --limit 5000 --json | jq -r '.[].message_id'",
  ];
  static override args = queueArgs;
  static override flags = {
    ...operateFlags,
    limit: Flags.string({ description: "messages at most; default 100" }),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueuePeek);
    const address = onlyQueue(flags, argv);
    const limit = wholeInput(flags.limit, "--limit", 1) ?? 100;
    const call = this.interruptibleCall();
    const { lockd } = await this.connect();
    const all: QueuedMessage[] = [];
    let hasMore = false;
    const read = (cursor: string | undefined) =>
      lockd.observation.messages(
        { ...address, cursor, limit: Math.min(1_000, limit - all.length), payloadStarts: true },
        call,
      );
    for await (const page of pagesOf(read)) {
      hasMore = page.more;
      if (all.push(...page.messages) >= limit) break;
    }
    const json = all.map((one) => writeFields(queuedMessage, one));
    await writeList(flags, json, messageTable(all), `no messages in ${address.queue}`);
    if (hasMore) note("there are more; see --limit");
    await warnOfStoreClock(lockd, address.namespace, call);
    if (formatOf(flags) === "json") return;
    for (const line of await problemLines(lockd, address, call)) note(line);
  }
}
