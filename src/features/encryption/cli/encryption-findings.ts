/** Checks whether a store is encrypted, and whether its keys are available. */
import { LockdError } from "../../../api/errors.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import { type Finding, failFinding, okFinding, warnFinding } from "../../../cli/output/finding.ts";
import { shellWord, withoutSecrets } from "../../../platform/text.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import type { LogOptions } from "../../../ports/persistent-store.ts";

const name = "encryption";

/** The name of the finding that only the store's server has the key. */
const missingKeyName = "storage key";

/** True if the finding says that this process cannot open the store. */
export function isLockedOut(finding: Finding): boolean {
  return finding.level === "fail" || finding.name === missingKeyName;
}

export interface StoreAccess {
  /** How to reach the store, if it is a shared log. */
  readonly log?: LogOptions | undefined;
  /** True if the calls to that log go through a server. */
  readonly isServed?: boolean;
  /** Whether a server listens in the store's directory. Asked only if the key is missing. */
  readonly isListening?: (url: string) => Promise<boolean>;
}

/** Returns no findings for a store that does not exist yet. */
export async function encryptionFindings(
  url: string,
  options: EncryptionOptions,
  { log, isServed, isListening }: StoreAccess = {},
): Promise<Finding[]> {
  const { storeEncryption, storeExists } = await import("../../../storage/open.ts");
  const label = (await import("../../../storage/store-url.ts")).storeLabel(url);
  // A store that cannot be read is reported by its other checks.
  if (!(await storeExists(url, log).catch(() => false))) return [];
  const note = await storeEncryption(url, log).catch(() => null);
  if (note === null) return [];
  const { keysFor, searchKeys } = await import("../storage/find-keys.ts");
  const word = shellWord(withoutSecrets(url));
  const encrypt = ["lockd encrypt --store", word, ...bundleWords(options)].join(" ");
  const search = orUndefined(() => searchKeys(options));
  if (note === undefined) {
    if (search?.keys === undefined || options.disabled === true) return [];
    const text = `${label} is plaintext, although there is a storage key for it`;
    return [warnFinding(name, text, `stop its server, then ${encrypt}`)];
  }
  const lacksKeys = search !== undefined && !search.keys;
  // Client machines of a shared log that a server owns are not meant to have the key.
  if (lacksKeys && isServed === true) {
    return [
      okFinding(missingKeyName, `${label} is encrypted; calls through its server need no key here`),
    ];
  }
  if (lacksKeys && (await isListening?.(url))) {
    const text = `${label} is served, but not checked without its key: ${search.report}`;
    return [
      warnFinding(
        missingKeyName,
        text,
        "name its server's bundle with --bundle, or its --storage-key-file",
      ),
    ];
  }
  try {
    keysFor(label, note.keyIds, options);
  } catch (error) {
    const fix =
      "name that key with --storage-key-file (a ca.pem will do), or its server bundle with " +
      "--bundle; " +
      "nothing else opens the store";
    const isUnread = error instanceof LockdError && error.code === "invalid_bundle";
    const needs = `${label} needs storage key ${note.keyIds.join(" and ")}: `;
    return [failFinding(name, `${isUnread ? needs : ""}${reasonOf(error)}`, fix)];
  }
  if (note.isConverting) {
    return [failFinding(name, `${label} is only partly encrypted, and does not open`, encrypt)];
  }
  if (options.disabled === true) {
    const text = `${label} is encrypted, and does not open with storage encryption disabled`;
    return [failFinding(name, text, "take disable-storage-encryption out of the configuration")];
  }
  // Take the active key from the bundle: a server that was not restarted still writes with the old
  // one.
  const active = search?.keys?.active.id;
  const retired = note.keyIds.filter((id) => id !== active);
  if (retired.length === 0) return [okFinding(name, `${label}, with the storage key ${active}`)];
  const text = `${label} still needs the retired storage key ${retired.join(" and ")}`;
  const restart = note.keyIds[0] === active ? "" : "restart its server (SIGHUP is not enough); ";
  const fix = `${restart}keep that key until an idle server has rewritten it all, or ${encrypt}`;
  return [warnFinding(name, text, fix)];
}

function bundleWords({ keyFile, bundle = [], defaultBundle }: EncryptionOptions): string[] {
  if (keyFile !== undefined) return ["--storage-key-file", shellWord(keyFile)];
  const file = [bundle].flat().at(-1) ?? defaultBundle;
  return file === undefined ? [] : ["--bundle", shellWord(file)];
}
