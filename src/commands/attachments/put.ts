import { UsageError } from "../../api/usage-error.ts";
import { dataFlags, Flags, keyArgs, leaseFlags, progressFlag } from "../../cli/flags.ts";
import { noteFileAsData } from "../../cli/input/input.ts";
import { LeaseCommand } from "../../cli/lease/lease-command.ts";
import { jsonText, writeOut } from "../../cli/output/output.ts";
import { attachmentJson, knownVersion, sendAttachment } from "../../cli/state/attachments.ts";
import { parseSize } from "../../platform/values.ts";

export default class AttachmentsPut extends LeaseCommand {
  static override summary = "Attach a file to a key you hold";
  static override description =
    "Streams a file or stdin of any length. Nobody else sees it before release; an attachment of " +
    "the same name is replaced then.";
  static override examples = [
    "lockd attachments put --name report.pdf --file report.pdf",
    "pg_dump db | lockd attachments put --name dump.sql -f - --max-bytes 20GiB",
  ];
  static override args = keyArgs;
  static override flags = {
    ...leaseFlags,
    ...progressFlag,
    name: Flags.string({ description: "name of the attachment", required: true }),
    ...dataFlags("the content"),
    "content-type": Flags.string({
      description: "type of the content",
      default: "application/octet-stream",
    }),
    "prevent-overwrite": Flags.boolean({ description: "keep an existing attachment of this name" }),
    "max-bytes": Flags.string({ description: "size limit, in place of the server's; 0 for none" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(AttachmentsPut);
    const { data, file = "-" } = flags;
    if ((data === undefined) === (flags.file === undefined)) {
      throw new UsageError("give one of --file and --data; --file - reads stdin");
    }
    noteFileAsData(data);
    const limit = flags["max-bytes"];
    const { lockd, lease, stage } = await this.connectAsWriter(flags, args.key, "attach");
    const request = {
      ...lease,
      name: flags.name,
      contentType: flags["content-type"],
      preventOverwrite: flags["prevent-overwrite"],
      maxBytes: limit === undefined ? undefined : parseSize(limit, "--max-bytes"),
    };
    const call = this.interruptibleCall();
    const result = await stage(
      () =>
        data === undefined
          ? sendAttachment(lockd, { request, call, file }, flags)
          : lockd.attachments.attach(request, Buffer.from(data), call),
      ({ noop }) => !noop,
    );
    const { attachment, noop, version } = result;
    await writeOut(
      jsonText({
        attachment: attachmentJson(attachment),
        noop: noop ? true : undefined,
        version: knownVersion(version),
      }),
    );
  }
}
