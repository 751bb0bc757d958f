/** The library's handlers on top of each store and transport. */
import { createClient } from "../../src/index.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { bytesOf, type LockdFixture, patient, test } from "./lockd-suite.ts";
import { QueueFixture } from "./queue-fixture.ts";

export function handlerCases(fixture: LockdFixture): void {
  test("a failure keeps its stack and causes, unless the client omits them", async ({ expect }) => {
    const { queue, queues } = new QueueFixture(fixture);
    const error = new TypeError("fetch failed", { cause: new Error("certificate has expired") });
    const details = { causes: ["certificate has expired"], stack: expect.stringContaining(" at ") };
    for (const errorDetails of [undefined, false]) {
      const { closeTimeoutMs } = patient;
      const client = createClient({ transport: fixture.lockd, closeTimeoutMs, errorDetails });
      const options = { maxAttempts: 1, visibilityMs: 600_000 };
      const { messageId } = await client.enqueue(queue, { job: 1 }, options);
      const running = client.subscribe(queue, { owner: "w" }, () => Promise.reject(error));
      await expect(running).rejects.toBe(error);
      const { letter, payload } = await queues.deadLetter({ queue, messageId });
      await bytesOf(payload);
      const stored = { message: "fetch failed", ...(errorDetails === false ? {} : details) };
      expect(letter.lastError).toEqual(expect.objectContaining({ previous: stored }));
    }
  });

  test("a handler that hangs past its limit counts a failure", async ({ expect }) => {
    const { queue, queues } = new QueueFixture(fixture);
    const clock = new ManualClock();
    // Not closed, as that would close the transport of all cases.
    const client = createClient({
      transport: fixture.lockd,
      clock,
      closeTimeoutMs: patient.closeTimeoutMs,
    });
    const options = { maxAttempts: 1, visibilityMs: 600_000 };
    const { messageId } = await client.enqueue(queue, { job: 1 }, options);
    const running = client.subscribe(queue, { owner: "w", limitMs: 1_000 }, async () => {
      await clock.advance(1_000 + patient.closeTimeoutMs);
      await new Promise(() => {});
    });
    await expect(running).rejects.toMatchObject({ code: "timeout" });
    const { letter, payload } = await queues.deadLetter({ queue, messageId });
    expect(JSON.stringify(letter.lastError)).toContain("took more than 1000 ms");
    expect(String(await bytesOf(payload))).toBe('{"job":1}');
  });
}
