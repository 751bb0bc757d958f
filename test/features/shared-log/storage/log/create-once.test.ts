/**
 * The probe at a store's creation and at a server's start, on stores that misbehave in one way
 * each.
 */
import { expect, test } from "vitest";
import type {
  BlobBody,
  Created,
  Got,
} from "../../../../../src/features/shared-log/storage/blobs/blobs.ts";
import { verifyAtStart } from "../../../../../src/features/shared-log/storage/log/create-once.ts";
import { openNode } from "../../../../../src/features/shared-log/storage/log/open-log.ts";
import { openStore } from "../../../../../src/storage/open.ts";
import { type LogUrl, parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { MemoryBlobs } from "../../../../support/memory-blobs.ts";

const url = "aws://unused";

/** Decides the `count`th create, from 1, with the means to store the body whatever is there. */
type Creating = (
  count: number,
  ways: Record<"honest" | "force", () => Promise<Created>>,
) => Promise<Created>;

class OddBlobs extends MemoryBlobs {
  /** How far the server that answers reads is ahead of the one that takes writes. */
  readsAheadMs = 0;
  readonly #creating: Creating;
  #count = 0;

  constructor(creating: Creating = (_, { honest }) => honest(), nowMs = Date.now) {
    super(nowMs);
    this.#creating = creating;
  }

  override create(name: string, body: BlobBody): Promise<Created> {
    const honest = () => super.create(name, body);
    const force = () => {
      this.objects.delete(name);
      return honest();
    };
    this.#count += 1;
    return this.#creating(this.#count, { honest, force });
  }

  override async get(name: string): Promise<Got> {
    const got = await super.get(name);
    return { ...got, at: got.at + this.readsAheadMs };
  }
}

const lost: Created = { made: false, why: "no answer" };

const optionsOf = (blobs: MemoryBlobs) =>
  ({ accessMode: "multi-process", log: { ports: { blobs, pause: async () => {} } } }) as const;

async function start(blobs: MemoryBlobs, leaseMs = 10_000): Promise<void> {
  const node = await openNode(parseStoreUrl(url) as LogUrl, optionsOf(blobs));
  await verifyAtStart(node, { leaseMs }).finally(node.close);
}

test.for<[string, Creating]>([
  ["two writers at once both created one name", (n, way) => (n <= 2 ? way.force() : way.honest())],
  ["a name that was taken was created again", (n, way) => (n > 2 ? way.force() : way.honest())],
  ["was created again", async (n, way) => (n === 3 ? lost : n > 3 ? way.force() : way.honest())],
  ["was overwritten", (n, way) => (n === 2 ? way.force().then(() => lost) : way.honest())],
  ["changed what was there", (n, way) => (n > 2 ? way.force().then(() => lost) : way.honest())],
])("no store is created where %s", async ([what, creating]) => {
  const blobs = new OddBlobs(creating);
  await expect(openStore(url, optionsOf(blobs))).rejects.toMatchObject({
    code: "verify_failed",
    message: expect.stringMatching(`mem store verification failed: ConditionalPut: .*${what}`),
  });
  expect([...blobs.objects.keys()]).toEqual([]);
});

test.for<[string, Creating]>([
  ["answers", (_, { honest }) => honest().then(() => lost)],
  ["requests", async (count, { honest }) => (count <= 3 ? lost : honest())],
])("lost %s do not count against a store", async ([, creating]) => {
  const blobs = new OddBlobs(creating);
  await start(blobs);
  expect([...blobs.objects.keys()]).toEqual([]);
});

test("a store that takes no write does not pass for one that refuses the second", async () => {
  await expect(start(new OddBlobs(async () => lost))).rejects.toThrow(/be written: no answer/);
});

test("store clocks that differ need a longer lease; this machine's does not matter", async () => {
  const blobs = new OddBlobs();
  blobs.readsAheadMs = 60_000;
  const error = await start(blobs).catch((reason: Error) => reason);
  const [, seconds] = /ClockSkew: .*set ha-lease-ttl to (\d+)s/.exec(String(error)) ?? [];
  await start(blobs, Number(seconds) * 1000);
  expect(Number(seconds)).toBeGreaterThan(300);
  await start(new OddBlobs(undefined, () => Date.now() + 600_000));
});
