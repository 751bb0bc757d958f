/** The transaction check of `verify store`. */
import { expect, test } from "vitest";
import { checkTransactions } from "../../../../src/features/diagnostics/embedded/verify-store.ts";

/** A transaction list of `pages` pages, each with `damagedEach` damaged records. */
function listOf(pages: number, damagedEach: number) {
  let requests = 0;
  const list = async ({ cursor = "0" }: { readonly cursor?: string | undefined } = {}) => {
    requests += 1;
    const next = Number(cursor) + 1;
    const damaged = Array.from({ length: damagedEach }, (_, at) => ({
      txnId: `${cursor}-${at}`,
      detail: `page ${cursor}, record ${at}`,
    }));
    return { transactions: [], damaged, cursor: next < pages ? String(next) : undefined };
  };
  return { list, requests: () => requests };
}

test("passes when all transactions fit within the page limit", async () => {
  const { list, requests } = listOf(100, 0);
  expect(await checkTransactions({ list })).toEqual({ name: "StoredTransactions", ok: true });
  expect(requests()).toBe(100);
});

test("fails when there are more transactions than it reads", async () => {
  const { list, requests } = listOf(101, 0);
  const error = "there are more than 100000; the rest was not read";
  expect(await checkTransactions({ list })).toMatchObject({ ok: false, error });
  expect(requests()).toBe(100);
});

test("the first damaged transactions are named, the rest counted", async () => {
  const few = await checkTransactions(listOf(2, 1));
  expect(few).toMatchObject({ ok: false, error: "page 0, record 0; page 1, record 0" });
  const many = await checkTransactions(listOf(101, 1));
  expect(many.error).toMatch(/^there are more than 100000; .*; page 18, record 0; and 81 more$/);
});
