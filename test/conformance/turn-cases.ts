/** Taking turns: hand-over, waiting for a slot, and giving up an acquire. */
import { addressOf, freshKey, json, type LockdFixture, sha256, test } from "./lockd-suite.ts";

export function turnCases(fixture: LockdFixture): void {
  test("a waiter gets the state of the update that frees its key", async ({ expect }) => {
    const holder = addressOf(await fixture.acquire());
    const { key } = holder;
    const waiting = fixture.acquire({ key, owner: "next", blockSeconds: 0 });
    await fixture.waiters(key, 1);
    const ending = { ...holder, release: "commit" } as const;
    const updated = await fixture.lockd.update(ending, json({ n: 1 }));
    const next = await waiting;
    expect(next).toMatchObject({ fencingToken: 2, version: 1, stateEtag: sha256('{"n":1}') });
    // Repeats of the holder's calls leave the new lease alone.
    expect(await fixture.lockd.update(ending, json({ n: 1 }))).toEqual(updated);
    await fixture.lockd.release(holder);
    expect(await fixture.leasedText(addressOf(next))).toBe('{"n":1}');
  });

  test("a waiter for a slot is told the one that is freed, and takes none", async ({ expect }) => {
    const key = freshKey();
    await fixture.acquire({ key: `${key}/1` });
    const second = await fixture.acquire({ key: `${key}/2` });
    const request = { key, owner: "w", slots: 2 };
    const refused = fixture.lockd.awaitSlot({ ...request, blockSeconds: -1 });
    await expect(refused).rejects.toMatchObject({ code: "waiting" });
    const waiting = fixture.lockd.awaitSlot(request);
    await fixture.waiters(`${key}/1`, 1);
    await fixture.lockd.release(addressOf(second));
    expect(await waiting).toEqual({ slot: 2 });
    expect(await fixture.lockd.status({ key: second.key })).toMatchObject({ held: false });
  });

  test.for([0, 10_001])("%i slots are refused", async (slots, { expect }) => {
    const refused = fixture.lockd.awaitSlot({ key: freshKey(), owner: "w", slots });
    await expect(refused).rejects.toMatchObject({ code: "invalid_body" });
  });

  test("abandon ends the lease of its own acquire, and no other", async ({ expect }) => {
    const request = { key: freshKey(), owner: "w", idempotencyKey: freshKey("first") };
    const { key } = await fixture.acquire(request);
    await fixture.lockd.abandon({ ...request, idempotencyKey: freshKey("other") });
    expect(await fixture.lockd.status({ key })).toMatchObject({ held: true });
    await fixture.lockd.abandon(request);
    await fixture.acquire({ key });
    await fixture.lockd.abandon(request);
    expect(await fixture.lockd.status({ key })).toMatchObject({ held: true, fencingToken: 2 });
  });
}
