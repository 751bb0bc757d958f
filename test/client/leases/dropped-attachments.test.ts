import { expect, test } from "vitest";
import type { TransactionKey } from "../../../src/client/txn/txn-types.ts";
import { warningFixture } from "./warning-fixture.ts";

async function stage(key: TransactionKey, steps: string): Promise<void> {
  for (const step of steps.split(" ")) {
    if (step === "remove") await key.remove();
    if (step === "attach") await key.attachments.attach({ name: "a", body: "x" });
    if (step === "delete") await key.attachments.delete({ name: "a" });
    if (step === "save") await key.save({});
  }
}

const dropped = [expect.stringContaining('dropped a new attachment of "k"')];

test.each([
  ["remove attach", dropped],
  ["attach remove", dropped],
  ["remove attach save", []],
  ["remove save attach", []],
  ["attach delete remove", []],
  ["remove", []],
])("the commit of: %s", async (steps, expected) => {
  const alone = await warningFixture("1");
  await alone.client.withLease("k", (key) => stage(key, steps));
  await alone.client.withLease("k", (key) => stage(key, `save ${steps}`));
  expect(alone.warnings).toEqual(expected);
  const joint = await warningFixture("1");
  await joint.client.transaction(async (tx) => stage(await tx.acquire("k"), steps));
  expect(joint.warnings).toEqual(expected);
});

test.each(["by its id", "by another key"])("a transaction committed %s warns", async (how) => {
  const { client, warnings } = await warningFixture("1");
  const other = await client.acquire("other");
  const { txnId } = other;
  await stage(
    await client.acquire({ key: "k", owner: "w", ttlMs: 30_000, txnId }),
    "remove attach",
  );
  await other.save(1);
  await (how === "by its id" ? client.txn.commit({ txnId }) : other.release());
  expect(warnings).toEqual(dropped);
});

test.each(["rollback", "prepare"] as const)(
  "a %s by a transaction's id is silent",
  async (call) => {
    const { client, warnings } = await warningFixture("1");
    const session = await client.acquire("k");
    await stage(session, "remove attach");
    await client.txn[call]({ txnId: session.txnId });
    expect(warnings).toEqual([]);
    expect(await client.load("k")).toBe(1);
  },
);

test("a rollback is silent, and so is a key that had no state to remove", async () => {
  const { client, warnings } = await warningFixture("1");
  const session = await client.acquire("k");
  await stage(session, "remove attach");
  await session.release({ rollback: true });
  await client.withLease("new", (key) => stage(key, "remove attach"));
  expect(warnings).toEqual([]);
});
