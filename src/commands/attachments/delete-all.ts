import { BaseCommand } from "../../cli/base-command.ts";
import { destructiveFlags, keyArgs, leaseFlags } from "../../cli/flags.ts";
import { writerLease } from "../../cli/lease/lease-input.ts";
import { writeDeleted, writeWouldDelete } from "../../cli/state/attachments.ts";

export default class AttachmentsDeleteAll extends BaseCommand {
  static override summary = "Stage the deletion of all attachments of a key";
  static override description = "Others see the deletion only after the release.";
  static override examples = [
    "lockd attachments delete-all",
    "lockd attachments delete-all --dry-run",
  ];
  static override args = keyArgs;
  static override flags = { ...leaseFlags, ...destructiveFlags };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(AttachmentsDeleteAll);
    const request = writerLease(flags, args.key, this.words);
    const { lockd } = await this.connect();
    if (flags["dry-run"]) await writeWouldDelete(lockd, request, undefined, this.call);
    else await writeDeleted(await lockd.attachments.deleteAll(request, this.call));
  }
}
