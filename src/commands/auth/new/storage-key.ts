import path from "node:path";
import { resolveConfigPath } from "../../../cli/auth/bundle-paths.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags } from "../../../cli/flags.ts";
import { writeResult } from "../../../cli/output/output.ts";
import { asLines } from "../../../cli/output/plain-text.ts";

export default class AuthNewStorageKey extends BaseCommand {
  static override summary = "Make a file with a storage key, for --storage-key-file";
  static override description =
    "For servers whose certificates come from your own CA. Every server of a store needs the " +
    "same file. Back it up, and keep it private: without it the store and its backups cannot be " +
    "read. Exit code 4: the file exists.";
  static override examples = [
    "lockd auth new storage-key --out /etc/lockd/storage.key",
    "lockd auth new storage-key --out /etc/lockd/storage.key --rotate",
  ];
  static override flags = {
    out: Flags.string({ description: "file to write", required: true }),
    rotate: Flags.boolean({ description: "add a new key to the file; its old keys still decrypt" }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(AuthNewStorageKey);
    const { writeStorageKey } = await import("../../../security/save-bundle.ts");
    const { changeBundlesIn } = await import("../../../platform/files/file-lock.ts");
    const file = resolveConfigPath(flags.out, "--out", process.env);
    const ids = await changeBundlesIn(path.dirname(file), () =>
      writeStorageKey(file, { rotates: flags.rotate }),
    );
    const next = flags.rotate ? "back it up again, and restart every server with it" : "back it up";
    const text = asLines(`storage key ${ids[0]} written to ${file}; ${next}`);
    await writeResult(flags, { file, key_ids: ids }, text);
  }
}
