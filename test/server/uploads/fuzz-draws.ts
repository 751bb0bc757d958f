/** What the clients of the upload fuzzer do. All of it is drawn before the first request. */
import { createCipheriv, hash } from "node:crypto";
import type { Rng } from "../../sim/rng.ts";

export const keys = ["a", "b"] as const;

/** States up to this size are stored in the key's record. */
export const inlineBytesMax = 8 * 1024;

/** Around the inline limit, around the size from which the server streams, and above both. */
const sizes = [20, 2_000, inlineBytesMax, inlineBytesMax + 1, 65_536, 65_537, 150_000, 1_200_000];

export type Write = ReturnType<typeof drawWrite>;
export type Round = ReturnType<typeof drawRound>;

function drawWrite(rng: Rng) {
  return {
    what: rng.weighted({ state: 3, attachment: 1 }),
    via: rng.weighted({ http2: 5, http1: 1, library: 2 }),
    size: rng.pick(rng.chance(0.1) ? sizes : sizes.slice(0, -1)),
    content: rng.next(),
    /** Spaces after a state: cut among them, it is valid JSON and still not what was meant. */
    padding: rng.pick([0, 0, 70_000]),
    pieces: 1 + rng.below(4),
    hasLength: rng.chance(0.5),
    isPacked: rng.chance(0.15),
    condition: rng.weighted({ none: 3, version: 2, etag: 2, oldVersion: 1, otherEtag: 1 }),
    /** `unheard`: the whole body is sent, and the request is reset before its response. */
    outcome: rng.weighted({ whole: 5, reset: 3, short: 1, unheard: 2 }),
    /** The part of the body that is sent before a reset. */
    share: rng.pick([0, rng.fraction(), rng.fraction(), 0.999]),
    /** Round trips before a reset, so that it meets the server at different steps. */
    roundTrips: rng.below(3),
  };
}

export function drawRound(rng: Rng) {
  return {
    key: rng.pick(keys),
    writes: Array.from({ length: rng.below(4) }, () => drawWrite(rng)),
    /** Two conditional updates at once, of which one must lose. */
    rivals: rng.chance(0.2) ? [drawWrite(rng), drawWrite(rng)] : [],
    /** Another client begins to wait for the key, and resets its stream. */
    hasQuitter: rng.chance(0.3),
    /** Begins under this lease, and is completed after its end. */
    late: rng.chance(0.25) ? drawWrite(rng) : undefined,
    ending: rng.weighted({ commit: 5, throw: 1, abort: 1, updateAndRelease: 2, unheardCommit: 2 }),
    last: drawWrite(rng),
  };
}

/** The bytes to send, and the hash of what must be stored. */
export function bodyOf({ what, size, content, padding }: Write) {
  const key = hash("md5", String(content), "buffer");
  const noise = createCipheriv("aes-128-ctr", key, key).update(Buffer.alloc(size));
  if (what === "attachment") return { bytes: noise, sha256: hash("sha256", noise) };
  const state = JSON.stringify({ t: noise.toString("hex").slice(0, size - '{"t":""}'.length) });
  return { bytes: Buffer.from(state + " ".repeat(padding)), sha256: hash("sha256", state) };
}

export function piecesOf(bytes: Buffer, count: number): Buffer[] {
  const size = Math.ceil(bytes.length / count);
  return Array.from({ length: count }, (_, at) => bytes.subarray(at * size, (at + 1) * size));
}
