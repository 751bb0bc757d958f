import { BaseCommand } from "../../cli/base-command.ts";
import { destructiveFlags, keyArgs, leaseFlags } from "../../cli/flags.ts";
import { writerLease } from "../../cli/lease/lease-input.ts";
import {
  selectorFlags,
  selectorInput,
  writeDeleted,
  writeWouldDelete,
} from "../../cli/state/attachments.ts";

export default class AttachmentsDelete extends BaseCommand {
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
    const lease = writerLease(flags, args.key, this.words);
    const selector = selectorInput(flags);
    const { lockd } = await this.connect();
    if (flags["dry-run"]) await writeWouldDelete(lockd, lease, selector, this.call);
    else await writeDeleted(await lockd.attachments.delete({ ...lease, ...selector }, this.call));
  }
}
