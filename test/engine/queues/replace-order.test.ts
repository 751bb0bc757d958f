/** Which of several replaces runs if a commit arrives late, and when a replaced job runs. */
import { describe, expect, test, vi } from "vitest";
import { inlinePayloadBytesMax } from "../../../src/api/message-batch.ts";
import type { Delivery, EnqueueRequest } from "../../../src/api/queues.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { identityOf, textOf } from "../../conformance/queue-fixture.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const decider = "shop";
const large = (text: string): string => text.padEnd(inlinePayloadBytesMax + 1);

/** Each call takes a millisecond. */
function setUp(exclusive: boolean) {
  const warnings: string[] = [];
  const telemetry = { ...silentTelemetry, warn: (_: string, one: string) => warnings.push(one) };
  const { engine, clock } = testEngine({ store: new ScriptedStore({ exclusive }), telemetry });
  const { queues, transactions } = engine;
  const put = async (text: string, request: EnqueueRequest = {}): Promise<void> => {
    await queues.enqueue({ queue, unique: "k", replace: true, ...request }, Buffer.from(text));
    await clock.advance(1);
  };
  const stage = async (text: string, request: EnqueueRequest = {}) => {
    const txnId = systemRandom().xid();
    await put(text, { ...request, txnId });
    const decide = async (state: "pending" | "commit", by?: string): Promise<void> => {
      await transactions.decide({ txnId, state, decider: by });
      await clock.advance(1);
    };
    return { txnId, decide };
  };
  /** Returns the call by which lockd learns that the database has committed. */
  const prepare = async (text: string, request: EnqueueRequest = {}) => {
    const { decide } = await stage(text, request);
    await decide("pending", decider);
    return () => decide("commit", decider);
  };
  const take = async (): Promise<Delivery | undefined> =>
    (await queues.dequeue({ queue, owner: "w", waitSeconds: -1 }).catch(() => []))[0];
  const drain = async (): Promise<string[]> => {
    const ran: string[] = [];
    for (let job = await take(); job !== undefined; job = await take()) {
      ran.push((await textOf(job)).trim());
      await queues.ack(identityOf(job));
    }
    return ran;
  };
  return { queues, clock, warnings, put, stage, prepare, take, drain };
}

describe.each([true, false])("exclusive: %s", (exclusive) => {
  test.each([
    ["a small payload", "old", {}],
    ["a large payload", large("old"), {}],
    ["another group", "old", { group: "g" }],
  ])("a late commit with %s leaves a later replace that waits", async (_, text, request) => {
    const { prepare, put, drain, warnings } = setUp(exclusive);
    const commit = await prepare(text, request);
    await put("new");
    await commit();
    expect([await drain(), warnings]).toEqual([["new"], []]);
  });

  test.each(["012", "021", "102", "120", "201", "210"])(
    "the last prepare wins if the commits arrive in the order %s",
    async (order) => {
      const { prepare, drain } = setUp(exclusive);
      const commits = [await prepare("a"), await prepare("b"), await prepare("c")];
      for (const at of order) await commits[Number(at)]?.();
      expect(await drain()).toEqual(["c"]);
    },
  );

  test.each([undefined, decider])("a commit wins over what came before it: %s", async (by) => {
    const { stage, put, drain } = setUp(exclusive);
    const { txnId, decide } = await stage("first");
    await put("second", { txnId });
    await put("outside");
    if (by !== undefined) await decide("pending", by);
    await decide("commit", by);
    expect(await drain()).toEqual(["second"]);
  });

  test("a late commit replaces a message that was sent without a replace", async () => {
    const { prepare, put, drain } = setUp(exclusive);
    const commit = await prepare("replace");
    await put("plain", { replace: false });
    await commit();
    expect(await drain()).toEqual(["replace"]);
  });

  test("if the later replace is in flight, its payload runs again after the commit", async () => {
    const { queues, prepare, put, take, drain, warnings } = setUp(exclusive);
    const first = await prepare(large("a"));
    const second = await prepare("b");
    await put("new");
    const running = (await take()) as Delivery;
    await first();
    await second();
    await queues.ack(identityOf(running));
    expect([await drain(), warnings]).toEqual([["new"], []]);
  });

  test("if the later replace is done, the commit's job still runs, with a warning", async () => {
    const { prepare, put, drain, warnings } = setUp(exclusive);
    const commit = await prepare("old");
    await put("new");
    await drain();
    await commit();
    expect([await drain(), warnings]).toEqual([["old"], ["queue.replace_late"]]);
  });

  const plain = { unique: undefined, replace: false };

  test("a ready job keeps its turn through every kind of replace", async () => {
    const { put, stage, drain } = setUp(exclusive);
    await put("ahead", plain);
    await put("a");
    await put("behind", plain);
    await put("b");
    await (await stage("c")).decide("commit");
    await (await stage(large("d"))).decide("commit");
    await put("e", { group: "g" });
    expect(await drain()).toEqual(["ahead", "e", "behind"]);
  });

  test("a commit keeps the job's turn although the clock moves on during its write", async () => {
    const { clock, put, stage, drain } = setUp(exclusive);
    await put("a");
    await put("behind", plain);
    const { decide } = await stage("b");
    const wallMs = clock.wallMs.bind(clock);
    const moving = vi.spyOn(clock, "wallMs").mockImplementation(() => {
      clock.work(1);
      return wallMs();
    });
    await decide("commit");
    moving.mockRestore();
    expect(await drain()).toEqual(["b", "behind"]);
  });

  test("a replace with a delay is still delayed, and one without ends a delay", async () => {
    const { put, drain } = setUp(exclusive);
    await put("a");
    await put("b", { delaySeconds: 60 });
    expect(await drain()).toEqual([]);
    await put("ahead", plain);
    await put("c");
    expect(await drain()).toEqual(["ahead", "c"]);
  });
});
