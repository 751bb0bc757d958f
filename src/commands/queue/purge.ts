import { pagesOf } from "../../api/call.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { destructiveFlags, Flags, progressFlag } from "../../cli/flags.ts";
import { confirm } from "../../cli/input/prompt.ts";
import { formatOf, note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { progressMode } from "../../cli/output/progress.ts";
import { changeInSteps } from "../../cli/queue/dead-letters.ts";
import { noteIfUnknown, onlyQueue, operateFlags } from "../../cli/queue/operate.ts";
import { queueArgs } from "../../cli/queue/queue-input.ts";
import { purgePage } from "../../client/queue/bulk-calls.ts";

export default class QueuePurge extends BaseCommand {
  static override summary = "Delete the ready and delayed messages of a queue for good";
  static override description =
    "Messages in flight, dead letters, and messages that are sent meanwhile stay. With " +
    "--finished, deletes the outcomes that the queue keeps instead, and no message. Asks on a " +
    "terminal; elsewhere --yes is needed.";
  static override hiddenAliases = ["q:purge"];
  static override examples = [
    "lockd queue purge jobs --dry-run",
    "lockd queue purge jobs",
    "lockd queue purge jobs --finished",
  ];
  static override args = queueArgs;
  static override flags = {
    ...operateFlags,
    ...destructiveFlags,
    ...progressFlag,
    finished: Flags.boolean({ description: "delete the outcomes of finished jobs instead" }),
    yes: Flags.boolean({ char: "y", description: "do not ask" }),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueuePurge);
    const address = onlyQueue(flags, argv);
    const { "dry-run": dryRun, finished } = flags;
    const name = [address.namespace, address.queue].filter(Boolean).join("/");
    const subject = finished
      ? "the outcomes and results of all finished jobs"
      : "all waiting messages";
    if (!dryRun) await confirm(`delete ${subject} of ${name} for good?`, flags.yes);
    const { signal: stop, correlationId } = this.interruptibleCall();
    const { queues } = (await this.connect()).lockd;
    const progress = progressMode(flags);
    const work = {
      kind: "purge",
      address,
      chosen: undefined,
      progress,
      stop,
      correlationId,
    } as const;
    const counted = finished ? "outcomes" : "messages";
    const what = { counted, field: dryRun ? "counted" : undefined } as const;
    let inFlight = 0;
    const purged = await changeInSteps(queues, { ...work, ...what }, async function* (call) {
      const read = (cursor: string | undefined) => {
        stop.throwIfAborted();
        return purgePage(queues, { ...address, cursor, dryRun, finished }, call);
      };
      for await (const page of pagesOf(read)) {
        inFlight += page.inFlight;
        yield { changed: page.purged, damaged: page.damaged };
      }
    });
    const json = { ...(dryRun ? { dry_run: true } : {}), purged, in_flight: inFlight };
    await writeResult(
      flags,
      json,
      asLines(dryRun ? `would be purged: ${purged}` : `purged=${purged}`),
    );
    if (purged === 0 && formatOf(flags) !== "json") {
      await noteIfUnknown(queues, address, { signal: stop, correlationId });
    }
    if (inFlight > 0)
      note(`left in flight: ${inFlight}; lockd queue cancel removes such a message`);
  }
}
