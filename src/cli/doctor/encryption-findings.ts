/** Checks whether a store is encrypted, and whether its keys are at hand. */
import { LockdError } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { EncryptionOptions } from "../../storage/encryption/encryption-options.ts";
import { shellWord } from "../output/eval-output.ts";
import { storeIsMade } from "../store/verified-store.ts";
import { reasonOf } from "../usage-error.ts";
import { type Finding, failed, fine, warned } from "./finding.ts";

const name = "encryption";

/** A failure means that the store does not open. Nothing for a store that is not there yet. */
export async function encryptionFindings(
  storeUrl: string,
  options: EncryptionOptions,
): Promise<Finding[]> {
  if (!(await storeIsMade(storeUrl))) return [];
  const { storeEncryption } = await import("../../storage/open.ts");
  // A store that cannot be read is reported by its other checks.
  const note = await storeEncryption(storeUrl).catch(() => null);
  if (note === null) return [];
  const { keysFor, searchKeys } = await import("../../storage/encryption/find-keys.ts");
  const encrypt = ["lockd encrypt --store", shellWord(storeUrl), ...bundleWords(options)].join(" ");
  if (note === undefined) {
    const hasKey = orUndefined(() => searchKeys(options).keys) !== undefined;
    if (!hasKey || options.disabled === true) return [];
    const text = `${storeUrl} is plaintext, although there is a server bundle with a storage key`;
    return [warned(name, text, `stop its server, then ${encrypt}`)];
  }
  try {
    keysFor(storeUrl, note.keyIds, options);
  } catch (error) {
    const fix =
      "name a server bundle with that key (--bundle), or issue one from the ca.pem that has it; " +
      "nothing else opens the store";
    const isUnread = error instanceof LockdError && error.code === "invalid_bundle";
    const needs = `${storeUrl} needs storage key ${note.keyIds.join(" and ")}: `;
    return [failed(name, `${isUnread ? needs : ""}${reasonOf(error)}`, fix)];
  }
  if (note.isConverting) {
    return [failed(name, `${storeUrl} is only partly encrypted, and does not open`, encrypt)];
  }
  if (options.disabled === true) {
    const text = `${storeUrl} is encrypted, and does not open with storage encryption disabled`;
    return [failed(name, text, "take disable-storage-encryption out of the configuration")];
  }
  const [active, ...retired] = note.keyIds;
  if (retired.length === 0) return [fine(name, `${storeUrl}, with the storage key ${active}`)];
  const text = `${storeUrl} still needs the retired storage key ${retired.join(" and ")}`;
  return [
    warned(name, text, `keep that key until an idle server has rewritten it all, or ${encrypt}`),
  ];
}

function bundleWords({ bundle = [], defaultBundle }: EncryptionOptions): string[] {
  const file = [bundle].flat().at(-1) ?? defaultBundle;
  return file === undefined ? [] : ["--bundle", shellWord(file)];
}
