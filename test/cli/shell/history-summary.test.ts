import { expect, test } from "vitest";
import { summarizeHistory } from "../../../src/cli/shell/history-summary.ts";
import { historyOf, keysDroppingAttachments } from "../../../src/cli/shell/txn-history.ts";

test("a summary knows whether an update or a removal came last", () => {
  const update = { kind: "staged", name: "k", leaseId: "l", location: "here", by: [] } as const;
  const remove = { ...update, action: "remove" } as const;
  const attach = { ...update, action: "attach" } as const;
  const kept = summarizeHistory([update, remove, attach, update], () => false);
  const dropped = summarizeHistory([remove, update, attach, remove], () => false);
  expect(keysDroppingAttachments(historyOf(kept).staged)).toEqual([]);
  expect(keysDroppingAttachments(historyOf(dropped).staged)).toEqual(["k"]);
});

test("a change of unknown outcome does not prove that an attachment is dropped", () => {
  const remove = { action: "remove", name: "k", leaseId: "l", location: "here", by: [] } as const;
  const attach = { ...remove, action: "attach" } as const;
  expect(keysDroppingAttachments([remove, attach])).toEqual(["k"]);
  expect(keysDroppingAttachments([{ ...remove, isUnconfirmed: true }, attach])).toEqual([]);
  expect(keysDroppingAttachments([remove, { ...attach, isUnconfirmed: true }])).toEqual([]);
});
