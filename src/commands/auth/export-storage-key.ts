import { isatty } from "node:tty";
import { UsageError } from "../../api/usage-error.ts";
import { loadServerPaths, resolveConfigPath } from "../../cli/auth/bundle-paths.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, serverBundleFlag } from "../../cli/flags.ts";
import { writeOut, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";

export default class AuthExportStorageKey extends BaseCommand {
  static override summary = "Write the storage keys of this machine's server, for its standby";
  static override description =
    "The file has no certificate and no private key, but it decrypts the store and its " +
    "backups. Give it to `lockd tc join TOKEN --storage-key FILE`, and delete it afterwards. " +
    "Exit code 4: the file of --out exists.";
  static override examples = [
    "lockd auth export-storage-key --out us.key",
    "lockd auth export-storage-key --out - | ssh us2 'umask 077; cat >us.key'",
  ];
  static override flags = {
    out: Flags.string({ description: "file to write, - for a pipe", required: true }),
    force: Flags.boolean({ description: "replace the file if it exists" }),
    "server-bundle": serverBundleFlag,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(AuthExportStorageKey);
    const { readServer } = await import("../../security/bundle-file.ts");
    const { formatPem } = await import("../../security/pem.ts");
    const { blocksAt, fileFor, saveBundle } = await import("../../security/save-bundle.ts");
    const { isStorageBlock, rootKeysIn } = await import("../../security/storage-keys.ts");
    const source = (await loadServerPaths(flags, process.env)).bundle(flags["server-bundle"]);
    const blocks = readServer(source).blocks.filter(isStorageBlock);
    const ids = rootKeysIn(blocks, source).map(({ id }) => id);
    if (ids.length === 0) throw new UsageError(`${source} holds no storage key`);
    if (flags.out === "-") {
      if (isatty(1)) throw new UsageError("a storage key is not shown; name a file, or use a pipe");
      return await writeOut(formatPem(blocks));
    }
    const named = resolveConfigPath(flags.out, "--out", process.env);
    const file = fileFor({ file: named, ifExists: flags.force ? "replace" : "fail" });
    if (blocksAt(file).some((block) => !isStorageBlock(block))) {
      throw new UsageError(`${file} is a bundle, which would be lost; write to another file`);
    }
    await saveBundle(file, blocks);
    await writeResult(flags, { file, key_ids: ids }, asLines(`storage key written to ${file}`));
  }
}
