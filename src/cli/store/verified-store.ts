/** `verify store`: the storage checks, plus a check of transaction records that needs an engine. */

import { existsSync } from "node:fs";
import path from "node:path";
import { LockdError } from "../../api/errors.ts";
import { pagesOf } from "../../api/pages.ts";
import type { Transactions } from "../../api/transactions.ts";
import type { FileSystem } from "../../storage/disk/file-systems.ts";
import type { EncryptionOptions } from "../../storage/encryption/encryption-options.ts";
import type { StoreCheck, StoreReport } from "../../storage/verify.ts";
import { reasonOf } from "../usage-error.ts";

const checkName = "StoredTransactions";

/** Page size and page limit; no store should have more open transactions than their product. */
const pageSize = 1_000;
const pagesMax = 100;

/** This many damaged transactions are named; the rest are only counted. */
const namedMax = 20;

/** @throws invalid_store */
export async function verifiedStore(
  url: string,
  encryption?: EncryptionOptions,
): Promise<StoreReport> {
  const { verifyStore } = await import("../../storage/verify.ts");
  const report = await verifyStore(url, encryption);
  // An unreadable store is already reported, and a missing one must not be created.
  const isReadable = report.checks.some(({ name, ok }) => name === "StoredData" && ok);
  if (!isReadable || !(await storeIsMade(url))) return report;
  const check = await transactionsCheck(url, encryption);
  return { ...report, checks: [...report.checks, check], passed: report.passed && check.ok };
}

/** Goes through the server that owns the store, if there is one. */
async function transactionsCheck(url: string, encryption?: EncryptionOptions): Promise<StoreCheck> {
  const { LocalLockd } = await import("../../local/local-lockd.ts");
  const lockd = new LocalLockd({ store: url, encryption });
  try {
    return await checkTransactions(lockd.transactions);
  } catch (error) {
    return { name: checkName, ok: false, error: reasonOf(error) };
  } finally {
    await lockd.close();
  }
}

/** Also fails when there are too many transactions to read. @throws errors of `list` */
export async function checkTransactions(
  transactions: Pick<Transactions, "list">,
): Promise<StoreCheck> {
  const damaged: string[] = [];
  let isWhole = false;
  const read = (cursor: string | undefined) => transactions.list({ cursor, limit: pageSize });
  for await (const page of pagesOf(read, pagesMax)) {
    damaged.push(...page.damaged.map(({ detail }) => detail));
    isWhole = page.cursor === undefined;
  }
  if (damaged.length === 0 && isWhole) return { name: checkName, ok: true };
  if (!isWhole) {
    damaged.unshift(`there are more than ${pageSize * pagesMax}; the rest was not read`);
  }
  const more = damaged.length - namedMax;
  const rest = more > 0 ? `; and ${more} more` : "";
  return { name: checkName, ok: false, error: damaged.slice(0, namedMax).join("; ") + rest };
}

/** The report of `verify store` for people. */
export function verifyText(report: StoreReport): string {
  const lines = [`Store: ${report.store}`, `Provider: ${report.provider}`, ""];
  if (report.checks.length === 0) {
    lines.push("Storage verification not implemented for this backend");
    return `${lines.join("\n")}\n`;
  }
  for (const { name, ok, error, info } of report.checks) {
    const more = error ?? info;
    lines.push(`${ok ? "✔" : "✘"} ${name}${more === undefined ? "" : `: ${more}`}`);
  }
  lines.push(report.passed ? "Storage verification succeeded." : "Storage verification failed.");
  return `${lines.join("\n")}\n`;
}

/**
 * True when a disk store exists at this URL; read-only commands check this to avoid creating one.
 * False for memory stores, which other processes cannot inspect, and for invalid URLs.
 */
export async function storeIsMade(storeUrl: string): Promise<boolean> {
  const { parseStoreUrl } = await import("../../storage/store-url.ts");
  try {
    const parsed = parseStoreUrl(storeUrl);
    return parsed.kind === "disk" && existsSync(path.join(parsed.directory, "lockd.db"));
  } catch (error) {
    if (error instanceof LockdError) return false;
    throw error;
  }
}

/** The directory itself, or its nearest existing ancestor. */
export function existingAbove(directory: string): string {
  let found = directory;
  while (!existsSync(found) && found !== path.dirname(found)) found = path.dirname(found);
  return found;
}

/**
 * Why the store's leases cannot exclude other machines; undefined when they can. `look` replaces
 * the file system check in tests, and is called with an existing directory.
 */
export async function whyUnreliable(
  storeUrl: string,
  look?: (directory: string) => Promise<FileSystem>,
): Promise<string | undefined> {
  const { parseStoreUrl } = await import("../../storage/store-url.ts");
  const { fileSystemOf, whyNoDatabase } = await import("../../storage/disk/file-systems.ts");
  const parsed = parseStoreUrl(storeUrl);
  if (parsed.kind !== "disk") return undefined;
  const system = await (look ?? fileSystemOf)(existingAbove(parsed.directory));
  return whyNoDatabase(parsed.directory, system);
}
