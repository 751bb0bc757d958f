import { UsageError } from "../api/usage-error.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { Flags, optionalArg, outputFlag } from "../cli/flags.ts";
import { noteLongVisibility } from "../cli/lease/lease-notes.ts";
import { writeResult } from "../cli/output/output.ts";
import {
  bulkFlags,
  enqueueArgsOf,
  enqueueFlags,
  enqueueJson,
  enqueueOptionsOf,
  enqueueText,
  payloadInput,
} from "../cli/queue/enqueue-input.ts";
import { namedQueue, namedQueueFlags } from "../cli/queue/queue-input.ts";
import { messageChange } from "../cli/shell/shell.ts";
import { noteOutsideTxn } from "../cli/shell/shell-notes.ts";
import { txnTarget } from "../cli/shell/shell-rules.ts";
import { joinTxn } from "../cli/txn/join-txn.ts";
import { keepTxnOpen } from "../cli/txn/keep-open.ts";
import { enclosingTxnId, recordIsland } from "../runner/txn/nested-commands.ts";

export default class Enqueue extends BaseCommand {
  static override summary = "Put a message, or many, into a queue";
  static override description =
    "After exit code 0 the message is on disk and will be delivered at least once; with --txn-id " +
    "nobody sees it before `lockd txn commit`, and a rollback deletes it. --jsonl reads one JSON " +
    "object a line: payload or payload_base64, content_type, delay, visibility, ttl, " +
    "max_attempts, max_deliveries, priority, group, dedupe_key, dedupe_window, unique, " +
    "replace, attributes.";
  static override hiddenAliases = ["queue:enqueue", "q:enqueue"];
  static override examples = [
    "lockd enqueue jobs '{\"id\": 7}' --content-type application/json",
    "date | lockd enqueue jobs -",
    "lockd enqueue -q jobs -f photo.jpg --attr size=large --delay 5m",
    "lockd enqueue jobs -d hello --dedupe-key order-7",
    "lockd enqueue jobs -d hello --unique user-7 --replace --delay 30s",
    "lockd enqueue jobs -d hello --txn-id $LOCKD_CLIENT_TXN_ID",
    "lockd enqueue jobs --jsonl jobs.jsonl --parallel 16",
  ];
  static override args = {
    queue: optionalArg("the queue"),
    payload: optionalArg("the payload itself, - for stdin"),
  };
  static override flags = {
    ...namedQueueFlags,
    data: Flags.string({ char: "d", description: "the payload as text, even if it begins with -" }),
    file: Flags.string({ char: "f", description: "file with the payload, - for stdin" }),
    ...bulkFlags,
    ...enqueueFlags,
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Enqueue);
    const hasPayload = (flags.data ?? flags.file ?? flags.jsonl) !== undefined;
    const { queue, payload: typed } = enqueueArgsOf(flags.queue, args, hasPayload);
    const address = namedQueue(flags, queue, process.env);
    const provided = enqueueOptionsOf(flags);
    await noteLongVisibility(this.input, provided.visibilityTimeoutSeconds);
    const txnId = provided.txnId ?? enclosingTxnId(process.env);
    const asJson = flags.json || flags.output === "json";
    if (txnId === undefined && !asJson) noteOutsideTxn(this.shell, "enqueue");
    const call = this.interruptibleCall();
    const isLongRunning = flags.jsonl !== undefined;
    const input = { ...txnTarget(this.shell, this.input, txnId), isLongRunning };
    const connection = await this.connect(input);
    const { queues } = connection.lockd;
    const joining = await joinTxn(connection, txnId, process.env, call);
    await recordIsland(txnId, joining, process.env);
    const messageOptions = { ...provided, txnId, txnLocal: joining.txnLocal };
    const change = messageChange(address.queue, connection.mode);
    const keepOpen = () => keepTxnOpen(this.shell, connection, messageOptions);
    if (flags.jsonl !== undefined) {
      if ((typed ?? flags.data ?? flags.file) !== undefined) {
        throw new UsageError("--jsonl holds the payloads; give no other");
      }
      const { runBulk } = await import("../cli/queue/bulk-enqueue.ts");
      await this.shell.recordStaged(txnId, change);
      const target = { queues, address, defaults: messageOptions, call };
      return await runBulk(flags, target, asJson, keepOpen);
    }
    const payload = payloadInput(this.words, typed, flags);
    const send = () => queues.enqueue({ ...address, ...messageOptions }, payload, call);
    const result = await this.shell.staging(txnId, change, send, (sent) => !sent.duplicate);
    if (!result.duplicate) await keepOpen();
    await writeResult(flags, enqueueJson(result), enqueueText(result));
  }
}
