import type { Delivery } from "../api/queues.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { targetExportLines } from "../cli/connection/exported-target.ts";
import { Flags } from "../cli/flags.ts";
import { jsonText, note, noteIfFormatName, noteLines, writeOut } from "../cli/output/output.ts";
import { payloadFileOf, removePayloadFile } from "../cli/queue/payload-files.ts";
import { dequeueFlags, dequeueInput, queueArgs } from "../cli/queue/queue-input.ts";
import { clusterLine, deliveryJson, deliveryLines } from "../cli/queue/queue-output.ts";
import { endEmpty, takeMessage, writePayload } from "../cli/queue/receive.ts";
import { messageChange } from "../cli/shell/shell.ts";
import { noteOutsideTxn } from "../cli/shell/shell-notes.ts";
import { txnTarget } from "../cli/shell/shell-rules.ts";
import { joinTxn } from "../cli/txn/join-txn.ts";
import { waitFlags, waitSecondsOf } from "../cli/wait-flags.ts";
import { savePayload } from "../client/queue/deliveries.ts";
import { isEmptyQueue } from "../client/queue/reconnect.ts";
import { writableTmpdir } from "../platform/files/replace-file.ts";
import { firstGiven } from "../platform/values.ts";
import { recordIsland } from "../runner/txn/nested-commands.ts";

export default class Dequeue extends BaseCommand {
  static override summary = "Take one message from a queue";
  static override description =
    "Prints assignments for eval, so that ack, nack and extend need no flags afterwards. The " +
    "payload goes to a file; a temporary one is deleted by the ack or nack. Exit code 5: " +
    "there was no message.";
  static override hiddenAliases = ["queue:dequeue", "q:dequeue"];
  static override examples = [
    'message=$(lockd dequeue jobs --wait 30s) && eval "$message"',
    "lockd dequeue -q jobs --no-wait --json",
    "lockd dequeue jobs -o payload.bin --visibility 5m",
  ];
  static override args = queueArgs;
  static override flags = {
    ...dequeueFlags,
    ...waitFlags("for a message", "forever"),
    "page-size": Flags.string({ description: "has no effect: one message is taken", hidden: true }),
    "start-after": Flags.string({ description: "has no effect", hidden: true }),
    "txn-id": Flags.string({ description: "take the message in this transaction, an xid" }),
    "payload-out": Flags.string({
      char: "o",
      description: "file for the payload, - for stdout; default a temporary file",
    }),
    output: Flags.string({ options: ["text", "json"], default: "text" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Dequeue);
    const txnId = firstGiven(flags["txn-id"]);
    const request = {
      ...dequeueInput(flags, args.queue, process.env),
      waitSeconds: waitSecondsOf(flags, "forever"),
      txnId,
      // The transaction must roll back if the message's lease is lost before the commit.
      txnBound: txnId === undefined ? undefined : true,
    };
    const file = firstGiven(flags["payload-out"]);
    if (file === undefined) writableTmpdir();
    let payloadFile: string | undefined;
    const save = (taken: Delivery): Promise<void> => {
      if (file !== undefined) return writePayload(taken.payload, file);
      payloadFile = payloadFileOf(taken);
      process.once("exit", discard);
      return savePayload(taken.payload, payloadFile, "wx");
    };
    // Nobody can ack a delivery that was not printed, so its file would stay for good.
    const discard = (): void => removePayloadFile({ payloadFile });
    const call = this.interruptibleCall();
    const asJson = flags.json || flags.output === "json";
    const input = txnTarget(this.shell, this.input, txnId);
    const connection = await this.connect(input);
    const mayExport = !asJson && file !== "-";
    const joining = await joinTxn(connection, txnId, process.env, { ...call, mayExport });
    const { txnLocal, clusterId } = joining;
    const { queues } = connection.lockd;
    let delivery: Delivery;
    try {
      delivery = await takeMessage(queues, { ...request, txnLocal }, { call, save });
    } catch (error) {
      if (!isEmptyQueue(error) || flags.json) throw error;
      endEmpty(this.context.longForm);
      return;
    }
    // With the payload on stdout, a script reads the assignments from stderr.
    if (txnId === undefined && mayExport) noteOutsideTxn(this.shell, "dequeue");
    await recordIsland(txnId, joining, process.env);
    const change = { ...messageChange(delivery.queue, connection.mode), payloadFile };
    await this.shell.recordStaged(txnId, change);
    const named = file === "-" ? "" : (file ?? payloadFileOf(delivery));
    const target = targetExportLines("QUEUE", delivery.messageId, input, connection.mode);
    const lines = deliveryLines(delivery, named) + target + clusterLine(clusterId);
    const text = asJson ? jsonText(deliveryJson(delivery, named)) : lines;
    if (file === undefined) note(`payload written to ${named}`);
    else noteIfFormatName(file, "--json");
    if (file === "-") noteLines(text);
    else await writeOut(text);
    process.off("exit", discard);
  }
}
