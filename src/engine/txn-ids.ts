/**
 * What can be read from a transaction id (an xid): when it was made, and which island minted it.
 *
 * A server mints the id for a call that names none. The lease of such a call is committed by its
 * island alone, without votes, so no other island may take part. An island therefore writes its tag
 * where an xid has its machine id, and other islands refuse that tag without a round trip.
 */
import { failure } from "../api/errors.ts";
import { isXidText } from "../api/names.ts";
import { crc32 } from "../platform/bytes/checksums.ts";
import type { Random } from "../ports/random.ts";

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

/** The tag has 25 bits: the characters from `tagAt` up to `tagEnd`. 39 random bits remain. */
const tagAt = 7;
const tagEnd = 12;

/** The tag's first bit is set; `systemRandom` keeps that bit clear in ids that clients choose. */
function tagOf(backendHash: string): string {
  return ((crc32(backendHash) & 0xff_ffff) | 0x100_0000).toString(32);
}

interface MintOptions {
  readonly random: Random;
  readonly island?: object | undefined;
  readonly transactions?: { readonly backendHash?: string } | undefined;
}

export function mintTxnId({ random, island, transactions }: MintOptions): string {
  const id = random.secretXid();
  if (island === undefined) return id;
  return id.slice(0, tagAt) + tagOf(transactions?.backendHash ?? "") + id.slice(tagEnd);
}

/** False if no island can have minted the id. */
export function mayBeMinted(txnId: string): boolean {
  return txnId.charAt(tagAt) >= "g";
}

export function isMintedBy(txnId: string, backendHash: string): boolean {
  return txnId.startsWith(tagOf(backendHash), tagAt);
}
