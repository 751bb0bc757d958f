/** `verify store`: the storage checks, plus a check of transaction records that needs an engine. */

import { pagesOf } from "../../api/pages.ts";
import type { Transactions } from "../../api/transactions.ts";
import { reasonOf } from "../../api/usage-error.ts";
import type { StoreCheck, StoreReport, VerifyOptions } from "../../storage/verify.ts";
import { jsonText } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import type { StorePlace } from "./store-place.ts";

const checkName = "StoredTransactions";

/** Page size and page limit; no store should have more open transactions than their product. */
const pageSize = 1_000;
const pagesMax = 100;

/** This many damaged transactions are named; the rest are only counted. */
const namedMax = 20;

export type CheckedStore = StorePlace & VerifyOptions;

/** @throws invalid_store, the signal's reason */
export async function verifiedStore(place: CheckedStore): Promise<StoreReport> {
  const { verifyStore } = await import("../../storage/verify.ts");
  const report = await verifyStore(place.store, place);
  if (!(await hasTransactions(place, report))) return report;
  const check = await transactionsCheck(place);
  return { ...report, checks: [...report.checks, check], passed: report.passed && check.ok };
}

/** An unreadable store is already reported, and a missing one must not be created. */
async function hasTransactions(place: CheckedStore, report: StoreReport): Promise<boolean> {
  const { log, checks } = report;
  // The owner of a log may want a client bundle, which a server's settings do not name.
  if (log !== undefined) return report.passed && log.frame > 0 && log.owner?.alive !== true;
  const isRead = checks.some(({ name, ok, warning }) => name === "StoredData" && ok && !warning);
  return isRead && (await import("../../storage/open.ts")).storeExists(place.store);
}

/** Goes through the server that owns the store, if there is one. */
async function transactionsCheck({ store, encryption, log }: StorePlace): Promise<StoreCheck> {
  const { LocalLockd } = await import("../../client/transports/in-process/local-lockd.ts");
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

/** The report of `verify store` for people. */
export function verifyText(report: StoreReport): string {
  const lines = [...headLines(report), ""];
  if (report.checks.length === 0) {
    lines.push("Storage verification not implemented for this backend");
    return asLines(lines);
  }
  for (const { name, ok, error, warning, info, fix } of report.checks) {
    const more = error ?? (warning === undefined ? info : `warning: ${warning}`);
    lines.push(`${ok ? "✔" : "✘"} ${name}${more === undefined ? "" : `: ${more}`}`);
    if (fix !== undefined) lines.push(`  fix: ${fix}`);
  }
  lines.push(report.passed ? "Storage verification succeeded." : "Storage verification failed.");
  const policy = report.recommended_policy;
  if (policy) lines.push("", "Recommended AWS IAM policy:");
  return asLines(lines) + (policy ? jsonText(policy) : "");
}

function headLines(report: StoreReport): string[] {
  const { store, provider, endpoint, insecure, bucket, prefix, credentials: key, hint } = report;
  const facts = {
    Store: store,
    Provider: provider,
    Endpoint: endpoint && `${endpoint} (insecure:${insecure})`,
    "Bucket/Container": bucket,
    Prefix: prefix,
    AccessKey:
      key && `${key.access_key || "none"} (has_secret:${key.has_secret} source:${key.source})`,
    Hint: hint,
  };
  return Object.entries(facts).flatMap(([name, value]) => (value ? [`${name}: ${value}`] : []));
}
