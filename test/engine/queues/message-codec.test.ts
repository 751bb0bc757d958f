/** A message decodes to exactly what was encoded, or decoding fails. */

import { describe, expect, test } from "vitest";
import { msOfSeconds } from "../../../src/api/exact-seconds.ts";
import { isExhausted, type Message, scheduleOf } from "../../../src/engine/queues/message.ts";
import {
  decodeMessage,
  encodeMessage,
  readSchedule,
} from "../../../src/engine/queues/message-codec.ts";
import { fc } from "../../support/seeded-fc.ts";

const count = fc.nat(1_000_000);
const instant = fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER });

const messages: fc.Arbitrary<Message> = fc
  .record({
    enqueuedAtMs: instant,
    correlationId: fc.string({ minLength: 1, maxLength: 40 }),
    bytes: fc.uint8Array({ maxLength: 300 }),
    object: fc.option(fc.string({ minLength: 1, maxLength: 40 }), { nil: undefined }),
    contentType: fc.string({ maxLength: 30 }),
    attributes: fc.option(fc.dictionary(fc.string({ maxLength: 8 }), fc.jsonValue()), {
      nil: undefined,
    }),
    maxAttempts: fc.integer({ min: 1, max: 100 }),
    maxDeliveries: count,
    priority: fc.integer({ min: -100, max: 100 }),
    defaultVisibilityMs: fc.option(fc.integer({ min: 1, max: 1000 }).map(msOfSeconds), {
      nil: undefined,
    }),
    expiresAtMs: fc.option(instant, { nil: undefined }),
    dedupe: fc.option(fc.record({ key: fc.string({ minLength: 1 }), untilMs: instant }), {
      nil: undefined,
    }),
    group: fc.option(fc.string({ minLength: 1 }), { nil: undefined }),
    attempts: count,
    failureAttempts: count,
    fencingToken: count,
    notVisibleUntilMs: instant,
    visibilityMs: count.map(msOfSeconds),
    lastError: fc.option(fc.jsonValue(), { nil: undefined }),
    leased: fc.boolean(),
    owner: fc.string({ minLength: 1 }),
    explicit: fc.boolean(),
    reported: fc.record(
      {
        result: fc.json(),
        droppedResult: fc.string({ minLength: 1 }),
        progress: fc.json(),
        holderEtag: fc.constant("00000000000000000040"),
      },
      { requiredKeys: [] },
    ),
    stateEtag: fc.option(fc.constant("00000000000000000010"), { nil: undefined }),
    diedAtMs: fc.option(instant, { nil: undefined }),
    // A staged message never has a lease.
    staged: fc.option(
      fc.record({
        txnId: fc.constant("00000000000000000050"),
        delayMs: count,
        ttlMs: count,
        dedupeWindowMs: count,
      }),
      { nil: undefined },
    ),
    committedBy: fc.option(fc.constant("00000000000000000060"), { nil: undefined }),
  })
  .map(({ bytes, object, contentType, leased, owner, explicit, reported, ...rest }) => ({
    ...rest,
    // JSON has no -0, and no __proto__ as a plain key.
    attributes: rest.attributes === undefined ? undefined : plainJson(rest.attributes),
    lastError: rest.lastError === undefined ? undefined : plainJson(rest.lastError),
    previous: rest.group === undefined ? undefined : "00000000-0000-7000-8000-000000000001",
    payload: {
      size: object === undefined ? bytes.length : 70_000,
      contentType,
      location:
        object === undefined
          ? { kind: "inline" as const, bytes: Buffer.from(bytes) }
          : { kind: "object" as const, name: object },
    },
    lease:
      leased && rest.staged === undefined
        ? {
            id: "00000000000000000020",
            owner,
            txnId: "00000000000000000030",
            explicit,
            fencingToken: rest.fencingToken,
            ...reported,
          }
        : undefined,
  }));

function plainJson<Value>(value: Value): Value {
  return JSON.parse(JSON.stringify(value)) as Value;
}

describe("message codec", () => {
  test("any message round-trips, and `readSchedule` agrees with it", async () => {
    await fc.assert(
      fc.property(messages, (message) => {
        const bytes = encodeMessage(message, "00000000000000000040");
        const decoded = decodeMessage("m/x", bytes);
        expect(decoded.etag).toBe("00000000000000000040");
        expect(decoded.message).toEqual(message);
        expect(readSchedule("m/x", bytes)).toEqual(scheduleOf(message));
        expect(scheduleOf(message).exhausted).toBe(isExhausted(message));
      }),
      { numRuns: 300 },
    );
  });

  test("a flipped bit is found wherever it is", async () => {
    await fc.assert(
      fc.property(messages, fc.nat(), (message, at) => {
        const bytes = Buffer.from(encodeMessage(message, "00000000000000000040"));
        const bit = at % (bytes.length * 8);
        // Byte 3 is reserved and not checked.
        fc.pre(bit >> 3 !== 3);
        bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        expect(() => decodeMessage("m/x", bytes)).toThrow(/m\/x/);
        expect(() => readSchedule("m/x", bytes)).toThrow(/m\/x/);
      }),
      { numRuns: 200 },
    );
  });

  test("a newer format version is refused, and the error says so", async () => {
    const [message] = await fc.sample(messages, { numRuns: 1 });
    if (message === undefined) throw new Error("no sample");
    const bytes = Buffer.from(encodeMessage(message, "00000000000000000040"));
    bytes[2] = 9;
    expect(() => decodeMessage("m/x", bytes)).toThrow(/format 9 is unknown/);
    expect(() => decodeMessage("m/x", bytes.subarray(0, 10))).toThrow(/not a message/);
  });
});
