/** The store, keys and certificate of `lockd backup` and `lockd restore` without `--server`. */
import type { Credentials } from "../../api/credentials.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { BackupHeader } from "../../engine/backup/backup-format.ts";
import { plainText } from "../../platform/text.ts";
import { inlineKeys } from "../connection/inline-keys.ts";
import { type ConnectInput, clientConfig, type Mode, selectMode } from "../connection/mode.ts";
import { encryptionFindings } from "../doctor/encryption-findings.ts";
import { note } from "../output/output.ts";
import { logOptionsOf, requireStore } from "./store-place.ts";

/** Opening a store creates it, and the backup would then be empty. @throws not_found */
export async function refuseMissingStore(input: ConnectInput): Promise<void> {
  const config = await clientConfig(input);
  const mode = selectMode(input, config);
  if (mode.kind !== "inline") return;
  await requireStore(mode.storeUrl, await logOptionsOf(mode.storeUrl, config, input.env));
}

/**
 * The owner of a shared log checks certificates, and the `client.pem` of `serve --bootstrap` covers
 * one namespace. Whoever has the store's credentials and a server bundle can already read and write
 * all of it, so that bundle is presented unless a client bundle is named or has the right.
 */
export async function withOwnerAccess(
  input: ConnectInput,
  access: "read" | "write",
): Promise<ConnectInput> {
  const config = await clientConfig(input);
  const mode = selectMode(input, config);
  if (mode.kind !== "inline" || !(await logOptionsOf(mode.storeUrl, config, input.env)))
    return input;
  const { encryption, ignored } = await inlineKeys(input, config);
  const { findClientBundle, namedBundle } = await import("../connection/client-bundle.ts");
  const { grants, wildcard } = await import("../../security/claims.ts");
  const { readCredentials } = await import("../../security/client-credentials.ts");
  const { expandPath } = await import("../../security/bundle-file.ts");
  const hasRight = ({ claims }: Credentials): boolean =>
    claims.has(wildcard) && [...claims.values()].every((perm) => grants(perm, access));
  const asClient = { ...input, flags: { ...input.flags, bundle: ignored } };
  if (namedBundle(asClient, config, mode) !== undefined) return input;
  const found = orUndefined(() => findClientBundle(asClient, config, mode).credentials);
  if (found !== undefined && hasRight(found)) return input;
  const credentials = [encryption.bundle ?? [], encryption.defaultBundle ?? []]
    .flat()
    .flatMap((file) => orUndefined(() => readCredentials(expandPath(file, input.env))) ?? [])
    .filter((one) => hasRight(one) && one.notAfter.getTime() > Date.now())
    .find(({ tls }) => found === undefined || tls.ca.some((ca) => found.tls.ca.includes(ca)));
  return { ...input, credentials };
}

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
      const { backupCipher } = await import("../../client/transports/in-process/restore-inline.ts");
      if (keyId !== undefined) await backupCipher(keyId, encryption);
    },
    async noteIfPlaintext(): Promise<void> {
      for (const { text, fix } of await encryptionFindings(mode.storeUrl, encryption, { log })) {
        if (fix !== undefined) note(plainText(`note: ${text}; ${fix}`));
      }
    },
  };
}
