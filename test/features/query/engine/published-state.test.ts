/** What a query sees of a record is what the record says. */

import { expect, test } from "vitest";
import {
  isInternalKey,
  type KeyRecord,
  type StoredState,
} from "../../../../src/engine/keys/key-record.ts";
import {
  decodeRecord,
  encodeRecord,
  publishedState,
} from "../../../../src/engine/keys/record-codec.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { fc } from "../../../support/seeded-fc.ts";

const id = "c5v9d0sl70b3m3q8ndg0";
const etag = "e".repeat(64);

const states: fc.Arbitrary<StoredState> = fc.oneof(
  fc.uint8Array({ maxLength: 40 }).map((bytes): StoredState => {
    return { etag, size: bytes.length, location: { kind: "inline", bytes } };
  }),
  fc.nat().map((size): StoredState => {
    return { etag, size, location: { kind: "object", name: `b/n"s/${size}` } };
  }),
);

const records: fc.Arbitrary<KeyRecord> = fc
  .record({
    version: fc.nat({ max: 5 }),
    state: fc.option(states, { nil: undefined }),
    queryHidden: fc.option(fc.boolean(), { nil: undefined }),
    stagedState: fc.option(states, { nil: undefined }),
    isStaged: fc.boolean(),
    isLeased: fc.boolean(),
  })
  .map(({ version, state, queryHidden, stagedState, isStaged, isLeased }) => ({
    version,
    fencingToken: 3,
    updatedAtMs: 9_000,
    state,
    queryHidden,
    attachments: [],
    lease: isLeased
      ? {
          id,
          owner: 'the "owner"',
          txnId: id,
          explicit: false,
          fencingToken: 3,
          acquiredAtMs: 1_000,
          expiresAtMs: 2_000,
          precisionMs: 1000 as const,
        }
      : undefined,
    staged: isStaged
      ? {
          txnId: id,
          version: version + 1,
          removed: false,
          queryHidden: queryHidden !== true,
          state: stagedState,
          attachments: undefined,
        }
      : undefined,
    lastCommit: undefined,
    binding: undefined,
  }));

test("a query sees the committed state and nothing staged", async () => {
  await fc.assert(
    fc.property(records, (record) => {
      const bytes = encodeRecord(record, id);
      const seen = publishedState("k/n/a", bytes);
      const { version, state, queryHidden } = decodeRecord("k/n/a", bytes).record;
      if (version === 0 || state === undefined || queryHidden === true) {
        expect(seen).toBeUndefined();
      } else if (state.location.kind === "inline") {
        expect(seen).toMatchObject({ version, state: { etag, size: state.size } });
        const { location: place } = seen?.state ?? {};
        expect(place?.kind === "inline" && Buffer.from(place.bytes)).toEqual(
          Buffer.from(state.location.bytes),
        );
      } else {
        expect(seen).toEqual({ version, state });
      }
    }),
  );
});

test("a damaged record is named", () => {
  const record: KeyRecord = {
    version: 1,
    fencingToken: 1,
    updatedAtMs: 1_000,
    state: { etag, size: 2, location: { kind: "inline", bytes: Buffer.from("{}") } },
    queryHidden: undefined,
    attachments: [],
    lease: undefined,
    staged: undefined,
    lastCommit: undefined,
    binding: undefined,
  };
  const bytes = encodeRecord(record, id);
  for (const damage of [
    (copy: Buffer) => copy.fill(0xff, 30, 31),
    (copy: Buffer) => copy.fill(9, 2, 3),
    (copy: Buffer) => copy.subarray(0, copy.length - 1),
    () => Buffer.from("x"),
  ]) {
    const damaged = damage(Buffer.from(bytes));
    expect(() => publishedState("k/n/a", damaged)).toThrow(StoreFailure);
  }
});

test("queue and diagnostics keys are internal, similar names are not", () => {
  for (const key of ["q/a/msg/1", "q/a/state/1", "lockd-diagnostics/a"]) {
    expect(isInternalKey(key)).toBe(true);
  }
  for (const key of ["q", "q/a", "q/a/msg", "q/a/msg/1/2", "x/q/a/msg/1", "lockd-diagnostics"]) {
    expect(isInternalKey(key)).toBe(false);
  }
});
