/**
 * Which objects are in the store some hours after a rollback, an expiry, an overwrite and a crash.
 * The hours pass on the clocks of lockd and of the store alike, so lockd runs with its real delays.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { beforeAll, describe, expect, test } from "vitest";
import type { Blobs } from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import type { Monotonic } from "../../../src/ports/clock.ts";
import { SkippingClock } from "../../support/fleet.ts";
import { blobsOf, type SharedStore, storeBelow } from "../../support/shared-stores.ts";
import { listed } from "../../support/test-blobs.ts";
import { until } from "../../support/until.ts";
import {
  addressOf,
  bytesOf,
  freshKey,
  json,
  LockdFixture,
  type OpenedLockd,
} from "../lockd-suite.ts";
import { QueueFixture, textOf } from "../queue-fixture.ts";
import { faultyBlobs, shiftedBlobs } from "./faulty-blobs.ts";
import { labelOf, large, stage } from "./large-body.ts";
import { type OpenedServer, openInline, openServer } from "./open-store.ts";

const random = systemRandom();
const minuteMs = 60_000;

/** Longer than the time after which an object that no record names may be deleted. */
const downMs = 70 * minuteMs;
/** Longer than `downMs`. */
const ttlSeconds = 80 * 60;
/** Shorter than the time for which an owner serves calls without renewing its 30-minute claim. */
const stepMs = 23 * minuteMs;
/** The sweeper keeps the payload of a message for a day, and the log for another hour. */
const stepsOfServer = 66;
/** Without a server, only the log's hour counts. */
const stepsOfProgram = 4;
/** Clean-up runs in the background, and may need further steps on a slow store or machine. */
const extraStepsMax = 200;

/** Objects that somebody else has put under the store's prefix. */
const foreign = ["content/notes", "checkpoint/notes", "log/notes", "other/notes"];

class AdvancingClock extends SkippingClock {
  override monotonicMs(): Monotonic {
    return (super.monotonicMs() + this.aheadMs) as Monotonic;
  }
}

/** One store, with a process on it that can crash. Labels tell what must stay and what must go. */
class CleanUpFixture extends LockdFixture {
  readonly clock = new AdvancingClock();
  readonly kept = new Map<string, () => Promise<void>>();
  readonly renewals: (() => Promise<unknown>)[] = [];
  readonly blobs: Blobs;
  readonly #store: SharedStore;
  readonly #hasServer: boolean;
  readonly #labels = new Map<string, string>();
  #opened: OpenedLockd | OpenedServer | undefined;
  #link = { endsAtUpload: false, isCut: false };

  constructor(store: SharedStore, real: Blobs, hasServer: boolean) {
    super();
    this.#store = store;
    this.#hasServer = hasServer;
    this.blobs = shiftedBlobs(real, () => this.clock.aheadMs);
  }

  async start(): Promise<void> {
    const link = { endsAtUpload: false, isCut: false };
    this.#link = link;
    const blobs = faultyBlobs(this.blobs, (verb, name) => {
      if (link.isCut) return "refuse";
      link.isCut = link.endsAtUpload && verb === "create" && name.startsWith("content/");
      return undefined;
    });
    const ports = { blobs, machine: this.clock };
    const settings = {
      "ha-lease-ttl": "30m",
      "max-ttl": `${ttlSeconds}s`,
      "sweeper-interval": "20ms",
      "idle-sweep-grace": "0s",
    };
    const opened = this.#hasServer
      ? await openServer(this.#store, { ...ports, settings })
      : openInline(this.#store, { ...ports, maxTtlSeconds: ttlSeconds });
    this.#opened = opened;
    this.lockd = opened.lockd;
  }

  /** To the store this is a crash: after the next body, no request of the process arrives. */
  async crashAfterUpload(): Promise<void> {
    const link = this.#link;
    link.endsAtUpload = true;
    await until(async () => link.isCut && (await this.labels()).includes("uploaded at the crash"));
    await this.stop().catch(() => {});
  }

  async stop(): Promise<void> {
    await this.#opened?.close();
  }

  /** Lets some minutes pass, in which the leases are renewed and a server's sweeper runs. */
  async step(): Promise<void> {
    this.clock.aheadMs += stepMs;
    await Promise.all(this.renewals.map((renew) => renew()));
    const opened = this.#opened;
    if (opened === undefined || !("sweeps" in opened)) return await sleep(100);
    const before = opened.sweeps();
    await until(() => opened.sweeps() > before);
  }

  /**
   * Registers a body that must survive the clean-up. `read` fetches it through lockd at the end.
   */
  keep(label: string, read: () => Promise<string | undefined>): string {
    const text = large(`kept: ${label}`);
    this.kept.set(`kept: ${label}`, async () => expect(await read(), label).toBe(text));
    return text;
  }

  /** The labels of the bodies that the store itself lists. The adapter repeats no request. */
  labels(): Promise<string[]> {
    return until(() => this.#listLabels());
  }

  async #listLabels(): Promise<string[]> {
    const names = (await listed(this.blobs, "content/"))
      .map(({ name }) => name)
      .filter((one) => !foreign.includes(one));
    const labels = names.map(async (name) => {
      if (!this.#labels.has(name)) {
        const { blob } = await this.blobs.get(name, { from: 0, length: 200 });
        this.#labels.set(name, (blob && labelOf(blob.bytes)) ?? name);
      }
      return this.#labels.get(name) ?? name;
    });
    return (await Promise.all(labels)).sort();
  }
}

async function writeStates(fixture: CleanUpFixture): Promise<void> {
  const key = freshKey();
  const removed = freshKey();
  await fixture.commit(key, large("overwritten"));
  const replaced = await stage(fixture, large("staged and replaced"), { key });
  await fixture.lockd.update(
    replaced,
    json(fixture.keep("committed", () => fixture.publicText(key))),
  );
  await fixture.lockd.release(replaced);
  const undone = await stage(fixture, large("rolled back"), { key });
  await fixture.lockd.release({ ...undone, rollback: true });
  await fixture.commit(removed, large("removed"));
  const removing = addressOf(await fixture.acquire({ key: removed }));
  await fixture.lockd.remove(removing);
  await fixture.lockd.release(removing);
}

async function writeLeases(fixture: CleanUpFixture): Promise<void> {
  const held = addressOf(await fixture.acquire({ ttlSeconds }));
  fixture.renewals.push(() => fixture.lockd.keepAlive({ ...held, ttlSeconds }));
  await fixture.lockd.update(held, json(fixture.keep("staged", () => fixture.leasedText(held))));
  const stale = fixture.lockd.update({ ...held, ifVersion: 99 }, json(large("refused")));
  await stale.catch(() => {});
}

async function writeAttachments(fixture: CleanUpFixture): Promise<void> {
  const key = freshKey();
  const read = async (): Promise<string> => {
    const { body } = await fixture.lockd.attachments.retrieve({ key, name: "a", public: true });
    return (await bytesOf(body)).toString();
  };
  for (const [text, rollback] of [
    [large("attachment, overwritten"), false],
    [fixture.keep("attachment", read), false],
    [large("attachment, rolled back"), true],
  ] as const) {
    const lease = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.attachments.attach({ ...lease, name: "a" }, json(text));
    await fixture.lockd.release({ ...lease, rollback });
  }
}

async function writeMessages(fixture: CleanUpFixture): Promise<void> {
  const queue = new QueueFixture(fixture);
  await queue.put(large("message, acknowledged"));
  const delivery = await queue.take();
  await textOf(delivery);
  await queue.ack(delivery);
  await queue.put(fixture.keep("message", async () => textOf(await queue.take())));
}

async function writeTransactions(fixture: CleanUpFixture): Promise<void> {
  const decide = (txnId: string, state: string) =>
    fixture.lockd.transactions.decide({ txnId, state });
  const undone = random.xid();
  const pending = random.xid();
  const queue = new QueueFixture(fixture);
  await stage(fixture, large("transaction, rolled back"), { txnId: undone });
  await queue.put(large("message, rolled back"), { txnId: undone });
  await decide(undone, "rollback");
  const key = freshKey();
  const commitAndRead = () => decide(pending, "commit").then(() => fixture.publicText(key));
  const text = fixture.keep("pending transaction", commitAndRead);
  const lease = await stage(fixture, text, { key, txnId: pending, ttlSeconds });
  fixture.renewals.push(() => fixture.lockd.keepAlive({ ...lease, ttlSeconds }));
  const take = () => decide(pending, "commit").then(async () => textOf(await queue.take()));
  await queue.put(fixture.keep("message of a pending transaction", take), { txnId: pending });
}

/** Leaves an upload whose record was never written, and returns a key whose lease will expire. */
async function crashWhileWriting(fixture: CleanUpFixture): Promise<string> {
  const abandoned = await stage(fixture, large("expired"));
  const lease = await fixture.acquire();
  const crashed = fixture.crashAfterUpload();
  fixture.lockd.update(addressOf(lease), json(large("uploaded at the crash"))).catch(() => {});
  await crashed;
  return abandoned.key;
}

export function describeCleanUp(root: SharedStore): void {
  for (const hasServer of [true, false]) {
    describe(`${hasServer ? "by" : "without"} a server`, { concurrent: false }, () => {
      let fixture: CleanUpFixture;
      beforeAll(async () => {
        const store = storeBelow(root);
        fixture = new CleanUpFixture(store, await blobsOf(store), hasServer);
        return () => fixture.stop().finally(() => fixture.blobs.close());
      });

      test("deletes the bodies that nothing refers to, and only those", async () => {
        await fixture.start();
        const writers = [
          writeStates,
          writeLeases,
          writeAttachments,
          writeMessages,
          writeTransactions,
        ];
        await Promise.all(writers.map((write) => write(fixture)));
        await Promise.all(
          foreign.map((name) => until(() => fixture.blobs.create(name, json("notes")))),
        );
        // What a process has yet to delete when it crashes is found only by a server's sweeper.
        if (!hasServer) await fixture.stop().then(() => fixture.start());
        const abandoned = await crashWhileWriting(fixture);
        expect((await fixture.labels()).length).toBeGreaterThan(fixture.kept.size + 10);

        fixture.clock.aheadMs += downMs;
        await fixture.start();
        await Promise.all(fixture.renewals.map((renew) => renew()));
        // Without a server's sweeper, an expired lease is cleared by the next one.
        if (!hasServer) await fixture.acquire({ key: abandoned });
        const kept = [...fixture.kept.keys()].sort();
        const stepsMin = hasServer ? stepsOfServer : stepsOfProgram;
        for (let steps = 1; steps <= stepsMin + extraStepsMax; steps += 1) {
          await fixture.step();
          if (steps >= stepsMin && (await fixture.labels()).length <= kept.length) break;
        }
        expect(await fixture.labels()).toEqual(kept);
        for (const name of foreign)
          expect((await until(() => fixture.blobs.get(name))).blob, name).toBeDefined();
      });

      test("leaves a store that a process without a cache reads whole", async () => {
        await fixture.stop();
        // A server omits its last frame if the store is slow, and then its claim must run out.
        fixture.clock.aheadMs += 31 * minuteMs;
        await fixture.start();
        for (const expectWhole of fixture.kept.values()) await expectWhole();
      });
    });
  }
}
