import { casFlags, destructiveFlags, keyArgs, leaseFlags, outputFlag } from "../cli/flags.ts";
import { LeaseCommand } from "../cli/lease/lease-command.ts";
import { casInput } from "../cli/lease/lease-input.ts";
import { formatOf, writeResult } from "../cli/output/output.ts";
import { changeLines, writeWouldRemove } from "../cli/state/change-output.ts";

export default class Remove extends LeaseCommand {
  static override summary = "Stage the removal of a state";
  static override description =
    "The committed state stays readable until release; the key keeps its version and token.";
  static override hiddenAliases = ["rm", "delete"];
  static override examples = [
    "lockd remove",
    "lockd remove --if-version 4",
    "lockd remove --dry-run",
  ];
  static override args = keyArgs;
  static override flags = {
    ...leaseFlags,
    ...casFlags,
    ...destructiveFlags,
    output: outputFlag("json", "text", "env"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Remove);
    const { lockd, lease, stage } = await this.connectAsWriter(flags, args.key, "remove");
    const request = { ...lease, ...casInput(flags) };
    if (flags["dry-run"]) return await writeWouldRemove(lockd, request, this.call, flags);
    const { removed, newVersion: version } = await stage(
      () => lockd.remove(request, this.call),
      (result) => result.removed,
    );
    await writeResult(flags, { removed, version }, changeLines(formatOf(flags), { version }));
  }
}
