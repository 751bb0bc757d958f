/** A listing that has read only damaged records does not say that there are none. */
import { expect, onTestFinished, test } from "vitest";
import { deadLetterPrefix } from "../../src/engine/queues/message.ts";
import { txnPrefix } from "../../src/engine/transactions/txn-record.ts";
import { openStore } from "../../src/storage/open.ts";
import { temporaryDirectory } from "../support/shared-stores.ts";
import { Sandbox } from "./sandbox.ts";

/** What a command prints on stderr, for a store in which these records are damaged. */
async function notesOf(words: readonly string[], names: readonly string[]): Promise<string> {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const url = `disk://${temporaryDirectory()}`;
  const store = await openStore(url, { accessMode: "multi-process" });
  const bytes = Buffer.from("damaged");
  await store.apply(names.map((name) => ({ kind: "put", name, bytes, when: { kind: "any" } })));
  await store.close();
  return (await sandbox.run([...words, "--store", url])).stderr;
}

test("queue dlq ls", async () => {
  const names = [1, 2].map(
    (at) => `${deadLetterPrefix}default/jobs/01900000-0000-7000-8000-00000000000${at}`,
  );
  const notes = await notesOf(["queue", "dlq", "ls", "jobs", "--limit", "1"], names);
  expect(notes).toContain("only damaged dead letters were read in jobs");
  expect(notes).toContain("there are more");
});

test("txn list", async () => {
  const notes = await notesOf(["txn", "list"], [`${txnPrefix}d0000000000000000000`]);
  expect(notes).toContain("only damaged transactions to list");
});
