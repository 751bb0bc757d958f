import { destructiveFlags, keyArgs, leaseFlags } from "../../cli/flags.ts";
import { LeaseCommand } from "../../cli/lease/lease-command.ts";
import { writeDeleted, writeWouldDelete } from "../../cli/state/attachments.ts";

export default class AttachmentsDeleteAll extends LeaseCommand {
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
    const { lockd, lease, stage } = await this.connectAsWriter(flags, args.key, "detach");
    if (flags["dry-run"]) return await writeWouldDelete(lockd, lease, undefined, this.call);
    const send = () => lockd.attachments.deleteAll(lease, this.call);
    await writeDeleted(await stage(send, ({ deleted }) => deleted > 0));
  }
}
