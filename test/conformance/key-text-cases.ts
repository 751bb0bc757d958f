/** Which texts are keys, and which of them name the same key. */
import {
  addressOf,
  bytesOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  test,
} from "./lockd-suite.ts";

export function keyTextCases(fixture: LockdFixture): void {
  test.each([
    "user:123",
    "ann+news@example.com",
    "a=b&c d?#%2f%",
    `it's "$(x)" \\ ; *`,
    "märz/請求書/👩‍💻",
  ])("the key %s has a lease, a state and a name of its own", async (text) => {
    const { lockd } = fixture;
    const prefix = `${freshKey()}/`;
    const key = prefix + text;
    const lease = addressOf(await fixture.acquire({ key }));
    expect(lease.key).toBe(key);
    await lockd.update(lease, json({ text }));
    const participants = [{ namespace: "default", key }];
    await lockd.transactions.decide({ txnId: lease.txnId, state: "commit", participants });
    expect(await fixture.publicText(key)).toBe(JSON.stringify({ text }));
    const { names } = await lockd.observation.names({ kind: "key", prefix });
    expect(names).toEqual([key]);
  });

  test("the longest key in the longest namespace has attachments", async () => {
    const { lockd } = fixture;
    const address = { namespace: "n".repeat(128), key: freshKey() + "é".repeat(249) };
    const lease = addressOf(await fixture.acquire(address));
    await lockd.attachments.attach({ ...lease, name: "a" }, json("payload"));
    await lockd.release(lease);
    const { body } = await lockd.attachments.retrieve({ ...address, name: "a", public: true });
    expect((await bytesOf(body)).toString()).toBe("payload");
  });

  test("only A to Z and the Kelvin sign are folded, and nothing is normalised", async () => {
    const base = freshKey();
    await fixture.commit(`${base}/K\u00e9`, 1);
    expect(await fixture.publicText(`${base}/ k\u00e9 `)).toBe("1");
    expect(await fixture.publicText(`${base}/\u212a\u00e9`)).toBe("1");
    expect(await fixture.publicText(`${base}/k\u00c9`)).toBeUndefined();
    expect(await fixture.publicText(`${base}/ke\u0301`)).toBeUndefined();
  });

  test.for([
    ["a\u001b[2J", "U+001B as character 2"],
    ["😀\u202eb", "U+202E as character 2"],
    ["ab\u200bc", "U+200B as character 3"],
    ["a\ufffd", "U+FFFD as character 2"],
    ["a\u{10ffff}", "U+10FFFF as character 2"],
    ["https://example.com", "segment 2 is empty"],
    ["é".repeat(257), "longer than 512 bytes"],
  ])("the refusal of a key says where it is wrong: %#", async ([key, why = ""], { expect }) => {
    await expect(fixture.acquire({ key })).rejects.toMatchObject({
      code: "invalid_key",
      message: expect.stringContaining(why),
    });
  });
}
