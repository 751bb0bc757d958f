import { expect, test, vi } from "vitest";
import { lostResponse, sessionFixture } from "../leases/session-fixture.ts";

test("a body that returns at its signal commits nothing, although the store would", async () => {
  const { client, lockd, clock } = sessionFixture();
  await client.enqueue("q", {});
  const extend = lockd.queues.extend.bind(lockd.queues);
  const losingResponses = vi.spyOn(lockd.queues, "extend").mockImplementation(async (request) => {
    await extend(request);
    throw lostResponse();
  });
  const running = client.transaction(async (tx) => {
    await tx.dequeue("q", { visibilityMs: 10_000 });
    await (await tx.acquire("anna")).save(90);
    await clock.advance(11_000);
    losingResponses.mockRestore();
    if (!tx.signal.aborted) await (await tx.acquire("bert")).save(110);
  });
  await expect(running).rejects.toMatchObject({ code: "lease_expired" });
  expect(await client.loadOr("anna", 100)).toBe(100);
});
