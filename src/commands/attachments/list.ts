import { keyArgs, leaseFlags, outputFlag } from "../../cli/flags.ts";
import { LeaseCommand } from "../../cli/lease/lease-command.ts";
import { formatOf, writeOut } from "../../cli/output/output.ts";
import { listText, publicFlag } from "../../cli/state/attachments.ts";

export default class AttachmentsList extends LeaseCommand {
  static override summary = "List the attachments of a key";
  static override description =
    "With a lease: what the holder sees, staged changes included. Without one: what is " +
    "committed. Text is name, size and id with tabs between them.";
  static override examples = [
    "lockd attachments list orders --output text",
    "lockd attachments list",
  ];
  static override args = keyArgs;
  static override flags = {
    ...leaseFlags,
    ...publicFlag,
    output: outputFlag("json", "text"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(AttachmentsList);
    const list = await this.readKey(flags, args.key, { txn: "required" }, (lockd, request) =>
      lockd.attachments.list(request, this.call),
    );
    await writeOut(listText(list, formatOf(flags)));
  }
}
