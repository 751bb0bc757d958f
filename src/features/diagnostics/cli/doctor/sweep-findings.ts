/** Reports a failure of the sweep that commands run on a store without a server. */

import { type Finding, warnFinding } from "../../../../cli/output/finding.ts";
import type { StoreTarget } from "../../../../embedded/existing-store.ts";
import { isoTime, withoutSecrets } from "../../../../platform/text.ts";

/** An older failure is not reported: a server may have taken the sweep over since. */
const reportedMs = 7 * 24 * 3_600_000;

/** The store must exist. @throws store errors */
export async function sweepFindings({ store, encryption, log }: StoreTarget): Promise<Finding[]> {
  const { openStore } = await import("../../../../storage/open.ts");
  const { readSweepRecord } = await import("../../../../engine/sweep/sweep-turns.ts");
  const opened = await openStore(store, { accessMode: "multi-process", encryption, log });
  const { failure } = (await readSweepRecord(opened).finally(() => opened.close())).record;
  if (failure === undefined || Date.now() - failure.atMs > reportedMs) return [];
  const at = isoTime(Math.floor(failure.atMs / 1000));
  const text = `deleting expired data failed at ${at}: ${withoutSecrets(failure.error)}`;
  const fix = "remove the cause; a command that changes the store tries again an hour later";
  return [warnFinding("sweep", text, fix)];
}
