/** Types shared by the calls of simulated clients, and their responses reduced for the checkers. */
import { createHash } from "node:crypto";
import type { LeaseAddress } from "../../src/api/keys.ts";
import type { Files } from "./files.ts";

/** A lease as its holder knows it. */
export interface LeaseRef extends LeaseAddress {
  readonly key: string;
  readonly leaseId: string;
  readonly txnId: string;
  readonly fencingToken: number;
}

/** The checkable fields of a response; those that a verb does not return are absent. */
export interface CallResponse {
  readonly token?: number;
  readonly version?: number;
  readonly etag?: string;
  /** When the lease ends, at the precision of the response. */
  readonly expiresAtMs?: number;
  readonly expiresAtUnix?: number;
  readonly removed?: boolean;
  readonly exists?: boolean;
  readonly held?: boolean;
  readonly waiters?: number;
  readonly lease?: LeaseRef;
  readonly noop?: boolean;
  readonly deleted?: number;
  readonly files?: Files;
  /** SHA-256 of one attachment; "" for none. */
  readonly file?: string;
}

export async function wholeBody(body: Uint8Array | AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  if (body instanceof Uint8Array) return body;
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return Buffer.concat(chunks);
}

export function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
