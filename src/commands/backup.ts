import path from "node:path";
import { BaseCommand } from "../cli/base-command.ts";
import { locationText } from "../cli/connection/mode.ts";
import { Flags, progressFlag, requiredArg } from "../cli/flags.ts";
import { jsonText, note, noteLines, writeOut } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";
import { Progress, progressMode } from "../cli/output/progress.ts";
import {
  backupWarnings,
  countsJson,
  countsText,
  refuseIncomplete,
  refuseMissingStore,
  withOwnerAccess,
} from "../features/backup/cli/backup.ts";
import { saveBackup } from "../features/backup/client/backup-files.ts";

export default class Backup extends BaseCommand {
  static override summary = "Copy a store into one file while it is used";
  static override description =
    "The copy is a consistent snapshot: it has every acknowledged write and no partial " +
    "transaction. It is read back and verified, and the file appears only when complete. If a " +
    "server owns the store, that server makes the copy while it keeps serving. The backup of an " +
    "encrypted store is encrypted with the same storage key. A store that does not exist is an " +
    "error. An empty backup gets a warning, and so do distributed transactions that a restore " +
    "would split. If a record or a large body cannot be read, the backup lacks it, and the " +
    "command names it and exits with 1.";
  static override examples = [
    "lockd backup /backups/lockd.backup",
    "lockd backup orders.backup -n orders -s http://lockd:9341",
    "lockd backup - | ssh backups 'cat > lockd.backup'",
  ];
  static override args = { target: requiredArg("file to write, - for stdout") };
  static override flags = {
    ...progressFlag,
    // No environment variable: it could silently restrict the backup to one namespace.
    namespace: Flags.string({
      char: "n",
      description: "only this namespace; may be repeated",
      multiple: true,
    }),
    force: Flags.boolean({ description: "replace the file if it exists" }),
    "fail-if-empty": Flags.boolean({ description: "write no file if there is no key or message" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Backup);
    const toFile = args.target !== "-";
    const isTerminal = process.stderr.isTTY && (toFile || !process.stdout.isTTY);
    await refuseMissingStore(this.input);
    const call = this.interruptibleCall();
    const { lockd, mode } = await this.connect(await withOwnerAccess(this.input, "read"));
    const { target } = args;
    const work = { label: toFile ? path.basename(target) : "backup", total: undefined };
    const { header, end } = await saveBackup(lockd.backups, {
      target: toFile ? target : writeOut,
      namespaces: flags.namespace ?? [],
      force: flags.force,
      failIfEmpty: flags["fail-if-empty"],
      tap: (bytes) => new Progress(work, progressMode(flags, isTerminal)).of(bytes),
      call,
    });
    const { createdAtMs, namespaces, keyId } = header;
    const key = keyId === undefined ? "" : `, encrypted with storage key ${keyId}`;
    const counts = countsJson({ ...end, createdAtMs });
    const text = flags.json
      ? jsonText({ target, namespaces, ...counts, sha256: end.sha256, key_id: keyId })
      : asLines(`${target}: ${countsText(end)}${key}`);
    if (toFile) await writeOut(text);
    else noteLines(text);
    const location = locationText(mode);
    // When the backup goes to stdout, the JSON goes to stderr and must be alone there.
    if (toFile || !flags.json) for (const line of backupWarnings(end, location)) note(line);
    refuseIncomplete(end);
  }
}
