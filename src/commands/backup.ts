import { BaseCommand } from "../cli/base-command.ts";
import { Args, Flags } from "../cli/flags.ts";
import { jsonText, note, writeOut } from "../cli/output/output.ts";
import { progressFlag, progressMode } from "../cli/output/progress.ts";
import { countsJson, countsText, refuseIncomplete, saveBackup } from "../cli/store/backup.ts";

export default class Backup extends BaseCommand {
  static override summary = "Copy a store into one file while it is used";
  static override description =
    "The copy shows one moment: no half of a transaction, nothing acknowledged is missing. It is " +
    "read back and checked, and the file is there whole or not at all. A server that owns the " +
    "store makes it; others go on working. The backup of an encrypted store is encrypted with " +
    "the same storage key.";
  static override examples = [
    "lockd backup /backups/lockd.backup",
    "lockd backup orders.backup -n orders -s http://lockd:9341",
    "lockd backup - | ssh backups 'cat > lockd.backup'",
  ];
  static override args = {
    target: Args.string({
      description: "file to write, - for stdout",
      required: true,
      ignoreStdin: true,
    }),
  };
  static override flags = {
    ...progressFlag,
    // No environment variable: it could silently restrict the backup to one namespace.
    namespace: Flags.string({
      char: "n",
      description: "only this namespace; may be repeated",
      multiple: true,
    }),
    force: Flags.boolean({ description: "replace the file if it exists" }),
  };

  protected override async run(): Promise<void> {
    const { flags, args } = await this.parse(Backup);
    const toFile = args.target !== "-";
    const isTerminal = process.stderr.isTTY && (toFile || !process.stdout.isTTY);
    const call = this.interruptibleCall();
    const { lockd } = await this.connect();
    const { header, end } = await saveBackup(lockd.backups, {
      target: args.target,
      namespaces: flags.namespace ?? [],
      force: flags.force,
      progress: progressMode(flags.progress, { isTerminal, json: flags.json }),
      call,
    });
    const { target } = args;
    const { createdAtMs, namespaces, keyId } = header;
    const key = keyId === undefined ? "" : `, encrypted with storage key ${keyId}`;
    const counts = countsJson({ ...end, createdAtMs });
    const text = flags.json
      ? jsonText({ target, namespaces, ...counts, sha256: end.sha256, key_id: keyId })
      : `${target}: ${countsText(end)}${key}\n`;
    if (toFile) await writeOut(text);
    else note(text);
    refuseIncomplete(end);
  }
}
