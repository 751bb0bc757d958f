import { randomBytes, randomFillSync } from "node:crypto";
import { v7 } from "uuid";
import type { Random } from "../ports/random.ts";
import { randomXid, XidSource } from "./xid.ts";

/**
 * Creates an independent source of ids. The machine and process fields of its xids are random,
 * because host name and process id are equal for two clients in one program, and often for two
 * containers. Such sources would generate the same id as soon as their counters met.
 */
export function systemRandom(nowMs = Date.now): Random {
  const random = randomBytes(8);
  // Islands set this bit in the transaction ids that they generate, so no other id may have it.
  random[0] = random.readUInt8(0) & ~0x10;
  const source = new XidSource({
    nowMs,
    origin: random.subarray(0, 5),
    counter: random.readUIntBE(5, 3),
  });
  const rng = randomPool();
  return {
    fraction: Math.random,
    xid: () => source.next(),
    secretXid: (atMs = nowMs()) => randomXid(atMs, rng()),
    uuid: () => v7({ rng }),
  };
}

/** Bytes fetched from the system at once: one call for 256 ids instead of one each. */
const poolBytes = 4096;

/** Returns 16 random bytes at each call. */
function randomPool(): () => Uint8Array {
  const bytes = Buffer.alloc(poolBytes);
  let at = poolBytes;
  return () => {
    if (at === poolBytes) {
      randomFillSync(bytes);
      at = 0;
    }
    at += 16;
    return bytes.subarray(at - 16, at);
  };
}
