/** `lockd backup` and `lockd restore`: their store, keys and certificate, and their output. */

import type { BackupCounts, RestoreResult } from "../../../api/backups.ts";
import type { Credentials } from "../../../api/credentials.ts";
import { backupCalls } from "../../../api/operations/backups.ts";
import { writeFields } from "../../../api/operations/fields.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { ConnectInput } from "../../../cli/connection/mode.ts";
import { sizeText } from "../../../cli/output/progress.ts";
import { refuseDamage } from "../../../cli/store/refuse-damage.ts";
import { inlineStoreOf } from "../../../cli/store/store-options.ts";
import { requireStore } from "../../../embedded/existing-store.ts";
import { plural } from "../../../platform/text.ts";
import { inlineKeys } from "../../encryption/entry.ts";
import { emptyBackupText, isEmptyBackup } from "../client/backup-files.ts";
import type { BackupHeader } from "../engine/backup-format.ts";

/** A short summary of a backup's contents. */
export function countsText({
  keys,
  messages,
  deadLetters,
  bodies,
  bodyBytes,
}: BackupCounts): string {
  const parts = [plural(keys, "key"), plural(messages, "message")];
  if (deadLetters > 0) parts.push(plural(deadLetters, "dead letter"));
  if (bodies > 0)
    parts.push(`${plural(bodies, "large body", "large bodies")} (${sizeText(bodyBytes)})`);
  return parts.join(", ");
}

/** Warnings about a backup that was just saved from `location`. */
export function backupWarnings(counts: BackupCounts, location: string): string[] {
  const split = [
    "a restore of this backup rolls back these undecided transactions on this island alone, " +
      "though the other islands may commit them:",
    "to move the island, back it up when `lockd txn list` shows none of them as pending",
  ] as const;
  return warnings(counts, `${emptyBackupText}; check that ${location} is the right place`, split);
}

/** Warnings about a backup that was just restored. */
export function restoreWarnings(counts: BackupCounts): string[] {
  const split = [
    "these undecided transactions were rolled back on this island alone, though the other " +
      "islands may commit them:",
    "run `lockd txn rollback ID` for each; if one is committed already, redo its changes here",
  ] as const;
  return warnings(counts, emptyBackupText, split);
}

function warnings(
  counts: BackupCounts,
  ifEmpty: string,
  [ifSplit, advice]: readonly [string, string],
): string[] {
  const ids = counts.undecided.map((txnId) => `  ${txnId}`);
  return [
    ...(isEmptyBackup(counts) ? [`warning: ${ifEmpty}`] : []),
    ...(ids.length > 0 ? [`warning: ${ifSplit}`, ...ids, advice] : []),
  ];
}

/** Fails an incomplete backup, so that scripts notice. @throws store_corrupt */
export function refuseIncomplete({ damaged }: BackupCounts): void {
  refuseDamage("the backup lacks what the store could not read", damaged);
}

/** Fails the finished restore of an incomplete backup. @throws store_corrupt */
export function refuseIncompleteRestore({ damaged }: BackupCounts): void {
  refuseDamage("the store is restored and can be used, but the backup lacked", damaged);
}

/** The counts as JSON, with their wire names. */
export function countsJson(result: RestoreResult): Record<string, unknown> {
  return writeFields(backupCalls.restore.response, result);
}

/** Opening a store creates it, and the backup would then be empty. @throws not_found */
export async function refuseMissingStore(input: ConnectInput): Promise<void> {
  const inline = await inlineStoreOf(input);
  if (inline !== undefined) await requireStore(inline.store, inline.log);
}

/**
 * Chooses credentials that may access a whole shared log through its owner. The `client.pem` of
 * `serve --bootstrap` covers only one namespace. A user with the store's credentials and a server
 * bundle can already read and write everything, so the server bundle is presented, unless a client
 * bundle is named or has enough rights.
 */
export async function withOwnerAccess(
  input: ConnectInput,
  access: "read" | "write",
): Promise<ConnectInput> {
  const inline = await inlineStoreOf(input);
  if (inline?.log === undefined) return input;
  const { config, mode } = inline;
  const { encryption, ignored } = await inlineKeys(input, config);
  const { findClientBundle, namedBundle } = await import(
    "../../../cli/connection/client-bundle.ts"
  );
  const { grants, wildcard } = await import("../../../security/claims.ts");
  const { readCredentials } = await import("../../../security/client-credentials.ts");
  const { expandPath } = await import("../../../security/bundle-file.ts");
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
  if ((credentials ?? found) !== undefined) return { ...input, credentials };
  // The rights of a certificate from another CA are known only to the server.
  const { loadServerPaths } = await import("../../../cli/auth/bundle-paths.ts");
  const paths = await loadServerPaths(input.flags, input.env);
  return { ...input, credentials: orUndefined(() => readCredentials(paths.bundle())) };
}

/**
 * Describes the store that the restore is about to create; undefined if it exists or is a server's.
 */
export async function newStore(input: ConnectInput) {
  const inline = await inlineStoreOf(input);
  if (inline === undefined) return undefined;
  const { config, store, log } = inline;
  const { storeExists } = await import("../../../storage/open.ts");
  if (await storeExists(store, log)) return undefined;
  const { encryption } = await inlineKeys(input, config);
  return {
    store,
    encryption,
    log,
    /**
     * Fails before the store is created: an empty plaintext store left behind would later be served
     * as it is.
     */
    async requireKey({ keyId }: BackupHeader): Promise<void> {
      const { backupCipher } = await import("../embedded/restore-inline.ts");
      if (keyId !== undefined) await backupCipher(keyId, encryption);
    },
  };
}
