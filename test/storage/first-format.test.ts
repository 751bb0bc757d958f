/**
 * A format 1 store left by a killed server of 0.1.0, opened by the current engine. Half
 * of its data is in the database, the rest still in the journal.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { BodyOut } from "../../src/api/lockd.ts";
import type { Delivery } from "../../src/api/queues.ts";
import { Engine } from "../../src/engine/engine.ts";
import { codeOf } from "../../src/platform/files/sqlite-failure.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { openStore, prepareLocation } from "../../src/storage/open.ts";
import { ManualClock } from "../support/manual-clock.ts";

/** Written by the killed server, whose clock showed the start time of our test clock. */
const archive = path.join(import.meta.dirname, "first-format.tgz");

const owner = "reader";
const undecided = "0000000000000000039g";
const decided = "000000000000000003ag";

async function textOf(body: BodyOut): Promise<string> {
  if (body instanceof Uint8Array) return Buffer.from(body).toString();
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}

describe.each([
  ["in exclusive mode", "exclusive", "sqlite"],
  ["in multi-process mode", "multi-process", "sqlite"],
  ["turned into a shared log", "exclusive", "log"],
] as const)("%s", (_title, accessMode, kind) => {
  let directory: string;
  let engine: Engine;
  let clock: ManualClock;

  beforeEach(async () => {
    directory = mkdtempSync(path.join(tmpdir(), "lockd-first-format-"));
    execFileSync("tar", ["-xzf", archive, "-C", directory]);
    const url = `disk://${directory}?shared=${kind === "log"}`;
    expect(await prepareLocation(url, {})).toMatchObject({ kind });
    clock = new ManualClock();
    engine = new Engine({
      store: await openStore(`disk://${directory}`, { accessMode }),
      clock,
      random: systemRandom(),
      telemetry: silentTelemetry,
      defaultNamespace: "default",
      jsonBytesMax: 1_000_000,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1_800,
      acquireBlockSeconds: 60,
    });
  });
  afterEach(async () => {
    await engine.close();
    rmSync(directory, { recursive: true, force: true });
  });

  async function stateOf(key: string): Promise<unknown> {
    const { exists, body } = await engine.get({ key, public: true });
    const text = await textOf(body);
    return exists ? JSON.parse(text) : undefined;
  }

  /** All messages that the queue delivers now. */
  async function delivered(queue: string): Promise<(Delivery & { readonly text: string })[]> {
    const found: (Delivery & { readonly text: string })[] = [];
    try {
      const request = { queue, owner, waitSeconds: -1, pageSize: 9 };
      for await (const one of await engine.queues.dequeue(request)) {
        found.push({ ...one, text: await textOf(one.payload) });
      }
    } catch (error) {
      if (codeOf(error) !== "waiting") throw error;
    }
    return found;
  }

  async function textsOf(queue: string): Promise<string[]> {
    return (await delivered(queue)).map(({ text }) => text);
  }

  test("keys have their states, attachments, tokens and leases", async () => {
    expect(await stateOf("small")).toEqual({ n: 4 });
    expect(await stateOf("fresh")).toEqual({ n: 3 });
    expect(await stateOf("large")).toEqual({ text: "y".repeat(100_000) });
    expect(await stateOf("removed")).toBeUndefined();
    expect(await engine.acquire({ key: "removed", owner })).toMatchObject({ fencingToken: 3 });

    const note = { key: "small", name: "notes.txt", public: true };
    const { attachment, body } = await engine.attachments.retrieve(note);
    expect(attachment).toMatchObject({ contentType: "text/plain", size: 6 });
    expect(await textOf(body)).toBe("a note");

    const lease = { key: "held", leaseId: "000000000000000002hg", fencingToken: 1 };
    const acquired = engine.acquire({ key: "held", owner, blockSeconds: -1 });
    await expect(acquired).rejects.toMatchObject({ code: "waiting" });
    expect(await stateOf("held")).toBeUndefined();
    await engine.release({ ...lease, txnId: "000000000000000002gg" });
    expect(await stateOf("held")).toEqual({ staged: true });
  });

  test("queues have their messages, in order, and their dead letters", async () => {
    expect(await textsOf("jobs")).toEqual(["urgent", "first", "z".repeat(100_000)]);
    for (const text of ["g1", "g2", "g3"]) {
      const [message, ...others] = await delivered("grouped");
      expect([message?.text, others]).toEqual([text, []]);
      await engine.queues.ack({ ...message });
    }
    expect(await delivered("failing")).toMatchObject([{ text: "again", failureAttempts: 1 }]);

    const again = { queue: "once", dedupeKey: "order-1" };
    expect(await engine.queues.enqueue(again, Buffer.from("twice"))).toMatchObject({
      duplicate: true,
    });
    expect(await textsOf("once")).toEqual(["once"]);

    expect(await textsOf("later")).toEqual([]);
    await clock.advance(3_600_000);
    expect(await textsOf("later")).toEqual(["delayed"]);

    const { letters } = await engine.queues.deadLetters({ queue: "dying" });
    expect(letters).toMatchObject([{ failureAttempts: 1, lastError: { previous: "it broke" } }]);
    await engine.queues.redrive({ queue: "dying", all: true });
    expect(await delivered("dying")).toMatchObject([{ text: "dead", attributes: { of: "dying" } }]);
  });

  test("a message in flight stays with its consumer, who can settle it", async () => {
    expect(await delivered("flying")).toEqual([]);
    await engine.queues.ack({
      queue: "flying",
      messageId: "018bcfe5-6800-7401-8000-00000000005c",
      leaseId: "000000000000000002vg",
      txnId: "0000000000000000030g",
      metaEtag: "0000000000000000034g",
      fencingToken: 1,
      stateEtag: "0000000000000000031g",
      stateLeaseId: "0000000000000000032g",
      stateFencingToken: 1,
    });
    await clock.advance(1_800_000);
    expect(await delivered("flying")).toEqual([]);
  });

  test("a decided transaction is applied, an undecided one can still be decided", async () => {
    expect(await engine.transactions.replay({ txnId: decided })).toMatchObject({ state: "commit" });
    expect(await stateOf("decided-1")).toEqual({ of: "decided" });
    expect(await stateOf("decided-2")).toEqual({ of: "decided" });
    expect(await textsOf("decided")).toEqual(["decided"]);

    expect(await textsOf("undecided")).toEqual([]);
    expect(await stateOf("undecided-1")).toBeUndefined();
    await engine.transactions.decide({ txnId: undecided, state: "commit" });
    expect(await stateOf("undecided-1")).toEqual({ of: "undecided" });
    expect(await stateOf("undecided-2")).toEqual({ of: "undecided" });
    expect(await textsOf("undecided")).toEqual(["undecided"]);
  });
});
