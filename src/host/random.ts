import { createHash, randomBytes, randomFillSync } from "node:crypto";
import { hostname } from "node:os";
import { isMainThread } from "node:worker_threads";
import { v7 } from "uuid";
import type { Random } from "../engine/ports/random.ts";
import { XidSource } from "../ids/xid.ts";

/** The same for all processes of a host, so that ids of one machine sort together. */
function machineBytes(): Uint8Array {
  if (!isMainThread) return randomBytes(3);
  return createHash("sha256").update(hostname()).digest().subarray(0, 3);
}

export function systemRandom(): Random {
  const source = new XidSource({
    nowMs: Date.now,
    machine: machineBytes(),
    process: isMainThread ? process.pid : randomBytes(2).readUInt16BE(),
    counter: randomBytes(3).readUIntBE(0, 3),
  });
  const rng = randomPool();
  return {
    fraction: Math.random,
    xid: () => source.next(),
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
