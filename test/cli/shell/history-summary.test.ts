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
