/** Verifies a store: the checks of storage, and one of transaction records that needs an engine. */
import { pagesOf } from "../../../api/call.ts";
import type { Transactions } from "../../../api/transactions.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import type { StoreTarget } from "../../../embedded/existing-store.ts";
import type { StoreCheck } from "../../../storage/store-checks.ts";
import type { StoreReport, VerifyOptions } from "../storage/verify.ts";

const checkName = "StoredTransactions";

/** Page size and page limit; no store should have more open transactions than their product. */
const pageSize = 1_000;

const pagesMax = 100;

/** This many damaged transactions are named; the rest are only counted. */
const namedMax = 20;

export type CheckedStore = StoreTarget & VerifyOptions;

/** @throws invalid_store, the signal's reason */
export async function verifyStoreAndTransactions(target: CheckedStore): Promise<StoreReport> {
  const { verifyStore } = await import("../storage/verify.ts");
  const report = await verifyStore(target.store, target);
  if (!(await hasTransactions(target, report))) return report;
  const check = await transactionsCheck(target);
  return { ...report, checks: [...report.checks, check], passed: report.passed && check.ok };
}

/**
 * Whether to check the transactions. An unreadable store is already reported, and a missing one
 * must not be created.
 */
async function hasTransactions(target: CheckedStore, report: StoreReport): Promise<boolean> {
  const { log, checks } = report;
  // The owner of a log may want a client bundle, which a server's settings do not name.
  if (log !== undefined) return report.passed && log.frame > 0 && log.owner?.alive !== true;
  const isRead = checks.some(({ name, ok, warning }) => name === "StoredData" && ok && !warning);
  return isRead && (await import("../../../storage/open.ts")).storeExists(target.store);
}

/** Goes through the server that owns the store, if there is one. */
async function transactionsCheck({ store, encryption, log }: StoreTarget): Promise<StoreCheck> {
  const { LocalLockd } = await import("../../../embedded/local-lockd.ts");
  const lockd = new LocalLockd({ store, encryption, log });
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
