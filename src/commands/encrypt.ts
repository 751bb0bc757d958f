import { UsageError } from "../api/usage-error.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { clientConfig, selectMode } from "../cli/connection/mode.ts";
import { progressFlag } from "../cli/flags.ts";
import { writeResult } from "../cli/output/output.ts";
import { progressMode } from "../cli/output/progress.ts";
import { commandEncryption } from "../cli/store/encryption-options.ts";
import { logOptionsOf } from "../cli/store/store-options.ts";
import {
  encryptedJson,
  encryptedText,
  encryptTarget,
  refuseUndecrypted,
} from "../features/encryption/cli/encrypt.ts";

export default class Encrypt extends BaseCommand {
  static override summary = "Encrypt a plaintext store, or finish a rotation of its key";
  static override description =
    "Encrypts everything in the store with the key of --storage-key-file, or else that of the " +
    "server bundle (--bundle, " +
    "LOCKD_BUNDLE, the config file, or <config-dir>/server.pem) and erases what is left of old " +
    "data. Stop the store's server first; nobody can use the store during a conversion. It may " +
    "be interrupted and run again. In a bucket or a shared directory, old data can be erased " +
    "only an hour later, by a second run. Without the key, the store cannot be read.";
  static override examples = [
    "lockd encrypt --store disk:///var/lib/lockd --bundle /etc/lockd/server.pem",
    "lockd encrypt --config /etc/lockd/config.yaml --json",
  ];
  static override flags = { ...progressFlag };

  override async run(): Promise<void> {
    const { flags } = await this.parse(Encrypt);
    const { typed, env } = this.input;
    const config = await clientConfig(this.input);
    const inline = !typed.has("server") && !typed.has("island");
    const mode = selectMode({ ...this.input, flags: { ...flags, inline } }, config);
    if (mode.kind !== "inline") {
      throw new UsageError("encrypt works on the store itself; run it where that is, with --store");
    }
    const store = mode.storeUrl;
    const { bundle, "storage-key-file": keyFile, "disable-storage-encryption": disabled } = flags;
    const encryption = commandEncryption({ bundle, keyFile, disabled, env, config });
    const progress = progressMode(flags);
    const signal = this.interruptible();
    const log = await logOptionsOf(store, config, env);
    const result = await encryptTarget({ store, encryption, log }, { progress, signal });
    await writeResult(flags, encryptedJson(result), encryptedText(result));
    refuseUndecrypted(result);
  }
}
