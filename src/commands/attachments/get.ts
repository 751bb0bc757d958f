import { Flags, keyArgs, leaseFlags, progressFlag } from "../../cli/flags.ts";
import { LeaseCommand } from "../../cli/lease/lease-command.ts";
import {
  publicFlag,
  saveAttachment,
  selectorFlags,
  selectorInput,
} from "../../cli/state/attachments.ts";

export default class AttachmentsGet extends LeaseCommand {
  static override summary = "Download an attachment";
  static override description =
    "Streams it to a file or stdout and checks its length and SHA-256. A file appears only when " +
    "complete; a broken download is exit code 8.";
  static override examples = [
    "lockd attachments get orders --name report.pdf -o report.pdf",
    "lockd attachments get --name rows.csv | head",
  ];
  static override args = keyArgs;
  static override flags = {
    ...leaseFlags,
    ...publicFlag,
    ...selectorFlags,
    ...progressFlag,
    output: Flags.string({ char: "o", description: "file to write, - for stdout", default: "-" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(AttachmentsGet);
    const selector = selectorInput(flags);
    const call = this.interruptibleCall();
    const retrieved = await this.readKey(flags, args.key, { txn: "required" }, (lockd, address) =>
      lockd.attachments.retrieve({ ...address, ...selector }, call),
    );
    const file = flags.output === "-" ? undefined : flags.output;
    const { progress, json } = flags;
    await saveAttachment(retrieved, { file, signal: call.signal, progress, json });
  }
}
