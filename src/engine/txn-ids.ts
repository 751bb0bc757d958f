/** Checks a transaction id, which is an xid, and reads from it when it was made. */
import { failure } from "../api/errors.ts";
import { isXidText } from "../api/names.ts";

/** @throws missing_txn_id, invalid_txn_id */
export function checkTxnId(raw: string | undefined): string {
  const txnId = raw?.trim() ?? "";
  if (txnId === "") throw failure("missing_txn_id", "no transaction id given");
  if (!isXidText(txnId)) {
    throw failure("invalid_txn_id", `"${txnId.slice(0, 40)}" is not an xid`);
  }
  return txnId;
}

/** The Unix time at which an xid was made: its first 32 bits. */
export function birthOf(txnId: string): number {
  return Math.floor(Number.parseInt(txnId.slice(0, 7), 32) / 8);
}

/** True if the id was made before the watermark; 0 is no watermark. */
export function isOlder(txnId: string, watermarkUnix: number): boolean {
  return watermarkUnix > 0 && birthOf(txnId) < watermarkUnix;
}
