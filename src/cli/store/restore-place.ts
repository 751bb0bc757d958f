/** What `lockd restore` does about keys when it works on a store directory. */
import type { BackupHeader } from "../../engine/backup/backup-format.ts";
import { type ConnectInput, clientConfig, type Mode } from "../connection/connect.ts";
import { inlineKeys } from "../connection/inline-keys.ts";
import { encryptionFindings } from "../doctor/encryption-findings.ts";
import { note } from "../output/output.ts";
import { plainText } from "../output/plain-text.ts";
import { storeIsMade } from "./verified-store.ts";

/** Undefined unless the restore is about to make the store. */
export async function newStore(input: ConnectInput, mode: Mode) {
  if (mode.kind !== "inline" || (await storeIsMade(mode.storeUrl))) return undefined;
  const { encryption } = await inlineKeys(input, await clientConfig(input));
  return {
    /** An empty plaintext store that is left behind would be served as it is. */
    async requireKey({ keyId }: BackupHeader): Promise<void> {
      const { backupCipher } = await import("../../local/restore-inline.ts");
      if (keyId !== undefined) await backupCipher(keyId, encryption);
    },
    async noteIfPlaintext(): Promise<void> {
      for (const { text, fix } of await encryptionFindings(mode.storeUrl, encryption)) {
        if (fix !== undefined) note(plainText(`note: ${text}; ${fix}`));
      }
    },
  };
}
