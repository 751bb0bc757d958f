import { BaseCommand } from "../cli/base-command.ts";
import { progressFlag, requiredArg } from "../cli/flags.ts";
import { openFileBody } from "../cli/input/input.ts";
import { note, writeResult } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";
import { Progress, progressMode } from "../cli/output/progress.ts";
import {
  countsJson,
  countsText,
  newStore,
  refuseIncompleteRestore,
  restoreWarnings,
  withOwnerAccess,
} from "../features/backup/cli/backup.ts";
import { restoreBackup } from "../features/backup/client/backup-files.ts";
import { encryptionFindings } from "../features/encryption/cli/encryption-findings.ts";
import { plainText } from "../platform/text.ts";

export default class Restore extends BaseCommand {
  static override summary = "Fill an empty store from a backup";
  static override description =
    "All leases end, uncommitted transactions are rolled back, and fencing tokens continue far " +
    "above any that were issued since the backup. Nobody can use the store until the restore is " +
    "complete; a restore that was interrupted can be run again. An encrypted backup needs the " +
    "server bundle or ca.pem with its storage key, and makes an encrypted store. Transactions " +
    "that other islands may still commit are named in a warning. If the backup lacks a record or " +
    "a large body, the rest is restored, and the command names what is missing and exits with 1.";
  static override examples = [
    "lockd restore lockd.backup --store disk:///var/lib/lockd",
    "lockd restore lockd.backup -s http://lockd:9341",
    "ssh backups cat lockd.backup | lockd restore -",
  ];
  static override args = { source: requiredArg("backup file, - for stdin") };
  static override flags = { ...progressFlag };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Restore);
    const call = this.interruptibleCall();
    const { lockd, credentials } = await this.connect(await withOwnerAccess(this.input, "write"));
    const created = await newStore(this.input);
    const { body, size: total, close } = await openFileBody(args.source);
    let hasCertificates = credentials !== undefined;
    const result = await restoreBackup(lockd.backups, body, {
      tap: (label) => (bytes) => new Progress({ label, total }, progressMode(flags)).of(bytes),
      async admit(header) {
        hasCertificates ||= header.keyId !== undefined || header.revoked !== undefined;
        await created?.requireKey(header);
      },
      call,
    }).finally(close);
    const moment = new Date(result.createdAtMs).toISOString();
    const text = asLines(`restored ${countsText(result)}, as of ${moment}`);
    await writeResult(flags, countsJson(result), text);
    for (const line of restoreWarnings(result)) note(line);
    if (hasCertificates) {
      note(`note: revoke again what was revoked after ${moment}; this store does not know of it`);
    }
    if (created !== undefined) {
      const { store, encryption, log } = created;
      for (const { text, fix } of await encryptionFindings(store, encryption, { log })) {
        if (fix !== undefined) note(plainText(`note: ${text}; ${fix}`));
      }
    }
    refuseIncompleteRestore(result);
  }
}
