import { randomBytes, randomFillSync } from "node:crypto";
import { v7 } from "uuid";
import type { Random } from "../engine/ports/random.ts";
import { randomXid, XidSource } from "./xid.ts";

/**
 * Each call gives a source of ids of its own. An xid's fields for machine and process are drawn at
 * random: host name and process id are the same for two clients in one program, and often for two
 * containers, and such sources mint the same ids as soon as their counters meet.
 */
export function systemRandom(): Random {
  const drawn = randomBytes(8);
  // This bit is set in the ids that islands mint, so none of these is taken for one of those.
  drawn[0] = drawn.readUInt8(0) & ~0x10;
  const source = new XidSource({
    nowMs: Date.now,
    origin: drawn.subarray(0, 5),
    counter: drawn.readUIntBE(5, 3),
  });
  const rng = randomPool();
  return {
    fraction: Math.random,
    xid: () => source.next(),
    secretXid: () => randomXid(Date.now(), rng()),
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
