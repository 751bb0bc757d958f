/** What the commands say and do about an island that is away. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../../../../src/api/errors.ts";
import type { TxnListResult } from "../../../../../src/api/transactions.ts";
import { exitCodeOf } from "../../../../../src/api/usage-error.ts";
import { withRetries } from "../../../../../src/cli/txn/decide.ts";
import { listText } from "../../../../../src/cli/txn/txn-output.ts";
import {
  IslandNames,
  islandsByName,
} from "../../../../../src/features/islands/cli/island-names.ts";

test("a decision that has not reached it is not sent again", async () => {
  const send = vi.fn().mockRejectedValueOnce(failure("tc_unavailable", "no leader"));
  send.mockRejectedValue(failure("txn_fanout_failed", "committed"));
  const sent = withRetries(send, new AbortController().signal);
  await expect(sent).rejects.toMatchObject({ code: "txn_fanout_failed" });
  expect(send).toHaveBeenCalledTimes(2);
});

test("naming one that was never seen is not a usage error", async () => {
  const directory = mkdtempSync(`${tmpdir()}/lockd-absent-`);
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const config = `client: { islands: { us: { server: "unix://${directory}/us.sock" } } }`;
  writeFileSync(`${directory}/config.yaml`, config);
  const input = { flags: {}, typed: new Set<string>(), env: { LOCKD_CONFIG_DIR: directory } };
  const names = new IslandNames(await islandsByName(input), []);
  const error = await names.hashOf("us", input).catch((thrown) => thrown);
  expect(error.message).toContain('island "us" does not respond');
  expect(exitCodeOf(error)).toBe(8);
});

test("a list calls it by its name", () => {
  const eu = "a".repeat(64);
  const us = "b".repeat(64);
  const names = new IslandNames(
    [{ name: "us", flag: "island", endpoints: undefined, backendHash: us, hasBundle: false }],
    [{ backendHash: us, endpoints: [] }],
  );
  const participants = [eu, us].map((backendHash) => ({ namespace: "n", key: "k", backendHash }));
  const doubt = { inDoubt: true, waitsFor: `island ${us.slice(0, 12)}` };
  const txn = { txnId: "t", state: "commit", expiresAtUnix: 1, participants, ...doubt };
  const text = listText({ transactions: [txn] } as unknown as TxnListResult, names);
  expect(text).toContain("waits for us  n:k@aaaaaaaaaaaa n:k@us\n");
});
