import { destructiveFlags, keyArgs, leaseFlags } from "../../cli/flags.ts";
import { LeaseCommand } from "../../cli/lease/lease-command.ts";
import {
  selectorFlags,
  selectorInput,
  writeDeleted,
  writeWouldDelete,
} from "../../cli/state/attachments.ts";

export default class AttachmentsDelete extends LeaseCommand {
  static override summary = "Stage the deletion of an attachment";
  static override description =
    "Others see the deletion only after the release. Deleting a missing attachment is not an " +
    "error.";
  static override examples = [
    "lockd attachments delete --name report.pdf",
    "lockd attachments delete --name report.pdf --dry-run",
  ];
  static override args = keyArgs;
  static override flags = { ...leaseFlags, ...selectorFlags, ...destructiveFlags };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(AttachmentsDelete);
    const { lockd, lease, stage } = await this.connectAsWriter(flags, args.key, "detach");
    const selector = selectorInput(flags);
    if (flags["dry-run"]) return await writeWouldDelete(lockd, lease, selector, this.call);
    const request = { ...lease, ...selector };
    const send = () => lockd.attachments.delete(request, this.call);
    await writeDeleted(await stage(send, ({ deleted }) => deleted));
  }
}
