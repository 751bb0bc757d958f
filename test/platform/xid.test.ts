/** Form, order, wraps, clocks, and what is wrong with the library. */

import { describe, expect, test } from "vitest";
// @ts-expect-error the library has no types
import Xid from "xid-js";
import { mayBeMinted } from "../../src/features/islands/engine/commit/join-rules.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { encodeXid, XidSource } from "../../src/platform/xid.ts";
import { fc } from "../support/seeded-fc.ts";
import { testEngine } from "../support/test-engine.ts";

const alphabet = "0123456789abcdefghijklmnopqrstuv";

/** 20 characters of base32hex; the last one has one bit of the 96. */
function isXid(text: string): boolean {
  return /^[0-9a-v]{19}[0g]$/.test(text);
}

/** The 12 bytes of a text. */
function bytesOf(text: string): Buffer {
  const bits = [...text].reduce((sum, one) => sum * 32n + BigInt(alphabet.indexOf(one)), 0n) >> 4n;
  return Buffer.from(bits.toString(16).padStart(24, "0"), "hex");
}

const origin = Buffer.from([1, 2, 3, 0xab, 0xcd]);

function source(nowMs: () => number, counter = 0): XidSource {
  return new XidSource({ nowMs, origin, counter });
}

test("a known test vector is encoded correctly", () => {
  const bytes = Buffer.from("4d88e15b60f486e428412dc9", "hex");
  expect(encodeXid(bytes)).toBe("9m4e2mr0ui3e8a215n4g");
});

test("any 12 bytes come back, in the right form, and sort as their bytes do", async () => {
  const twelve = fc.uint8Array({ minLength: 12, maxLength: 12 });
  await fc.assert(
    fc.property(twelve, twelve, (a, b) => {
      const textA = encodeXid(a);
      const textB = encodeXid(b);
      expect(isXid(textA)).toBe(true);
      expect(Buffer.compare(bytesOf(textA), a)).toBe(0);
      expect(Math.sign(textA < textB ? -1 : textA > textB ? 1 : 0)).toBe(Buffer.compare(a, b));
    }),
  );
});

test("sources of one process differ in more than their counters, which may meet", () => {
  const origins = Array.from({ length: 20 }, () => bytesOf(systemRandom().xid()).readUIntBE(4, 5));
  expect(new Set(origins).size).toBe(20);
});

test("100 000 ids have the form, never repeat and always rise", () => {
  const ids = source(Date.now, 0xff_0000);
  let before = "";
  for (let n = 0; n < 100_000; n += 1) {
    const id = ids.next();
    expect(id > before && isXid(id)).toBe(true);
    before = id;
  }
});

describe("clocks", () => {
  test("a counter that wraps inside one second borrows the next", () => {
    const ids = source(() => 5_000, 0xff_fffe);
    const a = ids.next();
    const b = ids.next();
    const c = ids.next();
    expect([a < b, b < c]).toEqual([true, true]);
    const secondOf = (id: string) => bytesOf(id).readUInt32BE(0);
    expect([a, b, c].map(secondOf)).toEqual([5, 6, 6]);
  });

  test("a clock that goes back, or stands still, changes nothing", () => {
    const times = [9_000, 9_000, 3_000, 1_000, 9_500, 10_000];
    const ids = source(() => times.shift() ?? 10_000);
    const made = Array.from({ length: 8 }, () => ids.next());
    expect(made).toEqual([...made].sort());
    expect(new Set(made).size).toBe(8);
  });

  test("the year 2039 and the end of 32 bits", () => {
    for (const seconds of [2_180_000_000, 2 ** 32 - 1]) {
      expect(bytesOf(source(() => seconds * 1000).next()).readUInt32BE(0)).toBe(seconds);
    }
  });
});

describe("the library, kept only for comparison", () => {
  const crockford = "0123456789abcdefghjkmnpqrstvwxyz";
  const ids = Array.from({ length: 100_000 }, () => String(Xid.next()));

  test("it writes Crockford's alphabet: some of its ids are none of ours", () => {
    expect(ids.some((id) => /[w-z]/.test(id))).toBe(true);
    expect(ids.every((id) => !/[ilou]/.test(id))).toBe(true);
    expect(ids.every(isXid)).toBe(false);
  });

  test("written in the right alphabet, its seconds are the ones ours read", () => {
    const now = Math.floor(Date.now() / 1000);
    const right = [...(ids[0] ?? "")].map((one) => alphabet[crockford.indexOf(one)]).join("");
    // Its last character has stray padding bits; lockd requires them to be zero.
    const seconds = bytesOf(`${right.slice(0, 19)}0`).readUInt32BE(0);
    expect(Math.abs(seconds - now)).toBeLessThan(120);
  });
});

describe("a secret xid", () => {
  test("is valid, has the present time, and each other bit is set about half the time", () => {
    const random = systemRandom();
    const before = Math.floor(Date.now() / 1000);
    const ids = Array.from({ length: 1_000 }, () => random.secretXid());
    const all = ids.map(bytesOf);
    expect(ids.every(isXid)).toBe(true);
    expect(all.every((bytes) => bytes.readUInt32BE(0) >= before)).toBe(true);
    expect(all.every((bytes) => bytes.readUInt32BE(0) <= Date.now() / 1000)).toBe(true);
    for (let bit = 0n; bit < 64n; bit += 1n) {
      const set = all.filter((bytes) => (bytes.readBigUInt64BE(4) >> bit) & 1n).length;
      // More than twelve standard deviations.
      expect(Math.abs(set - 500)).toBeLessThan(200);
    }
  });

  test("is what an engine gives its leases, deliveries and their transactions", async () => {
    const secret = new Set<string>();
    const random = systemRandom();
    const secretXid = (): string => [...secret.add(random.secretXid())].at(-1) ?? "";
    const { engine } = testEngine({ random: { ...random, secretXid } });
    const lease = await engine.acquire({ key: "k", owner: "o" });
    await engine.queues.enqueue({ queue: "q" }, Buffer.from("x"));
    const [delivery] = await engine.queues.dequeue({ queue: "q", owner: "o", withState: true });
    const ids = [lease, delivery, delivery?.state].flatMap((one) => [one?.leaseId, one?.txnId]);
    expect(new Set(ids)).toEqual(secret);
  });
});

test("no id that a client chooses looks like one that an island has minted", () => {
  expect(Array.from({ length: 200 }, () => systemRandom().xid()).filter(mayBeMinted)).toEqual([]);
});
