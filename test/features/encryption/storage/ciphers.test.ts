import { createDecipheriv, createHmac, hkdfSync, randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";
import {
  BodyCipher,
  compressedBodyBytesMax,
} from "../../../../src/features/encryption/storage/body-cipher.ts";
import {
  ValueCipher,
  valueOverheadBytes,
} from "../../../../src/features/encryption/storage/value-cipher.ts";
import type { ObjectStream } from "../../../../src/ports/store.ts";
import { newRootKey } from "../../../../src/security/storage-keys.ts";
import { reusing } from "../../../conformance/store-streams.ts";
import { bytesOf, inPieces } from "../../backup/engine/restored-store.ts";
import { flipped } from "./encrypted-place.ts";

const keys = { active: newRootKey(), retired: [] };
const chunk = 64 * 1024;
const stored = chunk + 16;
const header = 52;
const refusal = { kind: "corrupt", message: expect.stringMatching(/^k\/a: /) };

function thrownBy(run: () => unknown): unknown {
  try {
    run();
  } catch (error) {
    return error;
  }
  return undefined;
}

/** These three read the documented format, with none of lockd's code. */
function dataKeyOf(bytes: Buffer): Buffer {
  const wrapper = Buffer.from(hkdfSync("sha256", keys.active.bytes, "", "lockd/kek/v1", 32));
  const unwrap = createDecipheriv("id-aes256-wrap", wrapper, Buffer.alloc(8, 0xa6));
  return unwrap.update(bytes.subarray(12, 52));
}

function referenceDecryptValue(bytes: Buffer): Buffer {
  const both = Buffer.from(hkdfSync("sha256", dataKeyOf(bytes), "", "lockd/value/v1", 64));
  const mac = createHmac("sha256", both.subarray(32)).update("\0\0\0\x03k/a");
  expect(mac.update(bytes.subarray(0, -16)).digest().subarray(0, 16)).toEqual(bytes.subarray(-16));
  const counter = Buffer.concat([Buffer.alloc(12), bytes.subarray(52, 56)]);
  const decipher = createDecipheriv("aes-256-ctr", both.subarray(0, 32), counter);
  return decipher.update(bytes.subarray(56, -16));
}

function referenceDecryptChunk(bytes: Buffer, nonce: Buffer, message: Buffer): string {
  const decipher = createDecipheriv("aes-256-gcm", dataKeyOf(bytes), nonce);
  decipher.setAAD(Buffer.concat([bytes.subarray(0, 4), Buffer.from("k/a")]));
  decipher.setAuthTag(message.subarray(-16));
  return Buffer.concat([decipher.update(message.subarray(0, -16)), decipher.final()]).toString();
}

describe("a value", () => {
  const cipher = new ValueCipher(keys);

  test("of any length has the documented bytes, and key stream that no other has", () => {
    const writer = new ValueCipher(keys);
    const edges = [0, 1, 15, 16, 17, 4_016, 4_017, 4_024, 4_025, 4_096, 4_097, 3, 70_001, 5];
    const lengths = [...edges, ...Array.from({ length: 200 }, (_, at) => (at * at * 31) % 4_500)];
    const plains = lengths.map((length) => randomBytes(length));
    let firstUnused = 0;
    for (const [at, bytes] of plains.map((plain) => writer.encrypt("k/a", plain)).entries()) {
      const plain = plains[at] as Buffer;
      expect(bytes.toString("hex", 0, 12)).toBe(`89560100${keys.active.id}`);
      expect(bytes).toHaveLength(plain.length + valueOverheadBytes);
      expect(referenceDecryptValue(bytes).equals(plain)).toBe(true);
      expect(cipher.decrypt("k/a", bytes).equals(plain)).toBe(true);
      expect(bytes.readUInt32BE(52)).toBeGreaterThanOrEqual(firstUnused);
      firstUnused = bytes.readUInt32BE(52) + Math.ceil(plain.length / 16);
    }
  });

  test("has a data key that no other writer has", () => {
    const both = [1, 2].map(() => new ValueCipher(keys).encrypt("k/a", Buffer.from("same")));
    expect(new Set(both.map((bytes) => dataKeyOf(bytes).toString("hex"))).size).toBe(2);
  });

  test.each([false, true])(
    "is refused by name when flipped or cut (compressed: %s)",
    (compress) => {
      const bytes = new ValueCipher(keys, { compress }).encrypt("k/a", Buffer.alloc(64));
      expect(cipher.decrypt("k/a", bytes)).toEqual(Buffer.alloc(64));
      for (let at = 0; at < bytes.length; at += 1) {
        for (const wrong of [flipped(bytes, at), flipped(bytes, at, 0x80), bytes.subarray(0, at)]) {
          expect(thrownBy(() => cipher.decrypt("k/a", wrong))).toMatchObject(refusal);
        }
      }
    },
  );

  test("does not decrypt under another name or root key", () => {
    const other = cipher.encrypt("k/b", Buffer.from("text"));
    expect(thrownBy(() => cipher.decrypt("k/a", other))).toMatchObject(refusal);
    const otherCipher = new ValueCipher({ active: newRootKey(), retired: [] });
    expect(() => otherCipher.decrypt("k/b", other)).toThrow(`unknown key ${keys.active.id}`);
  });

  test("is compressed only if that makes it smaller", () => {
    const packing = new ValueCipher(keys, { compress: true });
    expect(packing.encrypt("k/a", Buffer.alloc(8_000)).length).toBeLessThan(1_000);
    expect(packing.encrypt("k/a", randomBytes(500))).toHaveLength(500 + valueOverheadBytes);
  });

  test("is read whichever of very many processes wrote it", () => {
    const all = Array.from({ length: 300 }, (_, at) =>
      new ValueCipher(keys).encrypt("k/a", Buffer.from(String(at))),
    );
    for (const at of [...all.keys(), 0]) {
      expect(cipher.decrypt("k/a", all[at] as Buffer).toString()).toBe(String(at));
    }
  });
});

describe("a body", () => {
  const cipher = new BodyCipher(keys);

  function opened(bytes: Buffer, onClose = (): void => {}): ObjectStream {
    const body = Object.assign(inPieces(bytes, 50_001), { close: async () => onClose() });
    return { size: bytes.length, body };
  }

  test("has the documented bytes", async () => {
    const bytes = await bytesOf(cipher.encrypt("k/a", inPieces(Buffer.alloc(chunk + 2, "x"))));
    expect(bytes.toString("hex", 0, 12)).toBe(`89420100${keys.active.id}`);
    const first = referenceDecryptChunk(
      bytes,
      Buffer.alloc(12),
      bytes.subarray(header, header + stored),
    );
    expect(first).toHaveLength(chunk);
    const lastNonce = Buffer.from("000000000000000000000101", "hex");
    expect(referenceDecryptChunk(bytes, lastNonce, bytes.subarray(header + stored))).toBe("xx");
  });

  test.each([false, true])("comes back with its size (compressed: %s)", async (compress) => {
    const limit = compressedBodyBytesMax;
    for (const size of [
      0,
      1,
      chunk - 1,
      chunk,
      chunk + 1,
      2 * chunk,
      limit - 1,
      limit,
      limit + 1,
    ]) {
      const plain = Buffer.alloc(size, "all work and no play ");
      const bytes = await bytesOf(
        new BodyCipher(keys, { compress }).encrypt("k/a", reusing(plain)),
      );
      expect([size, bytes.length < size]).toEqual([size, compress && size > 1 && size < limit]);
      const read = await cipher.decrypt("k/a", opened(bytes));
      expect(read.size).toBe(size);
      expect((await bytesOf(read.body.lent?.() ?? read.body)).equals(plain)).toBe(true);
    }
  });

  test("is refused by name however it is tampered with, and never looks complete", async () => {
    const plain = randomBytes(3 * chunk);
    const bytes = await bytesOf(cipher.encrypt("k/a", inPieces(plain)));
    const head = bytes.subarray(0, header);
    const part = (at: number) => bytes.subarray(header + at * stored, header + (at + 1) * stored);
    const ordered = (...order: number[]) => Buffer.concat([head, ...order.map(part)]);
    const edges = [0, 1, 2, 3].flatMap((at) => [-1, 0, 15].map((by) => header + at * stored + by));
    const places = [0, 1, 2, 3, 4, 12, ...edges];
    const wrongs = [
      ...places.flatMap((at) => [flipped(bytes, at), bytes.subarray(0, at)]),
      bytes.subarray(0, header + 2 * stored + 16),
      ordered(1, 0, 2, 3),
      ordered(0, 1, 3),
      ordered(0, 1, 1, 2, 3),
      ordered(0, 1, 2, 3, 3),
      await bytesOf(cipher.encrypt("k/b", inPieces(plain))),
      new ValueCipher(keys).encrypt("k/a", plain),
      plain,
    ];
    for (const wrong of wrongs) {
      const seen: Uint8Array[] = [];
      let promised = 1;
      let isClosed = false;
      const reading = async (): Promise<void> => {
        const source = opened(wrong, () => {
          isClosed = true;
        });
        const { size, body } = await cipher.decrypt("k/a", source);
        promised = size;
        for await (const piece of body) seen.push(piece);
      };
      await expect(reading()).rejects.toMatchObject(refusal);
      const got = Buffer.concat(seen);
      expect(got.equals(plain.subarray(0, got.length))).toBe(true);
      expect([got.length < promised, isClosed]).toEqual([true, true]);
    }
  });
});
