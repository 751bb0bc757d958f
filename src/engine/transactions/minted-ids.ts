/**
 * The transaction ids that a server mints for calls that name none. The lease of such a call is
 * committed by its island alone, without votes, so no other island may take part. An island
 * therefore writes its mark where an xid has its machine id, and other islands refuse that mark
 * without having to ask anybody.
 */
import { crc32 } from "../../platform/bytes/checksums.ts";
import type { EngineOptions } from "../options.ts";

/** The mark is 25 bits: the letters from `markAt` up to `markEnd`. 39 random bits remain. */
const markAt = 7;
const markEnd = 12;

/** Its first bit is set; `systemRandom` keeps that bit clear in the ids that our clients choose. */
function markOf(backendHash: string): string {
  return ((crc32(backendHash) & 0xff_ffff) | 0x100_0000).toString(32);
}

export function mintTxnId({ random, island, transactions }: EngineOptions): string {
  const id = random.secretXid();
  if (island === undefined) return id;
  return id.slice(0, markAt) + markOf(transactions?.backendHash ?? "") + id.slice(markEnd);
}

/** False if no island can have minted the id. */
export function mayBeMinted(txnId: string): boolean {
  return txnId.charAt(markAt) >= "g";
}

export function isMintedBy(txnId: string, backendHash: string): boolean {
  return txnId.startsWith(markOf(backendHash), markAt);
}
