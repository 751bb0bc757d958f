/** What `lockd restore` does about keys when it works on the store itself. */
import type { BackupHeader } from "../../engine/backup/backup-format.ts";
import { type ConnectInput, clientConfig, type Mode } from "../connection/connect.ts";
import { inlineKeys } from "../connection/inline-keys.ts";
import { encryptionFindings } from "../doctor/encryption-findings.ts";
import { note } from "../output/output.ts";
import { plainText } from "../output/plain-text.ts";
import { logOptionsOf } from "./store-place.ts";

/** Undefined unless the restore is about to make the store. */
export async function newStore(input: ConnectInput, mode: Mode) {
  if (mode.kind !== "inline") return undefined;
  const config = await clientConfig(input);
  const log = await logOptionsOf(mode.storeUrl, config, input.env);
  const { storeExists } = await import("../../storage/open.ts");
  if (await storeExists(mode.storeUrl, log)) return undefined;
  const { encryption } = await inlineKeys(input, config);
  return {
    /** An empty plaintext store that is left behind would be served as it is. */
    async requireKey({ keyId }: BackupHeader): Promise<void> {
      const { backupCipher } = await import("../../local/restore-inline.ts");
      if (keyId !== undefined) await backupCipher(keyId, encryption);
    },
    async noteIfPlaintext(): Promise<void> {
      for (const { text, fix } of await encryptionFindings(mode.storeUrl, encryption, { log })) {
        if (fix !== undefined) note(plainText(`note: ${text}; ${fix}`));
      }
    },
  };
}
