/** Keys that a command acquired in its transaction are kept, whatever becomes of its notes. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, expect, test } from "vitest";
import { KeptKeys } from "../../../src/cli/run/kept-keys.ts";
import { RunClock } from "../../../src/cli/run/leases.ts";
import { keptKeyLine } from "../../../src/cli/run/own-transaction.ts";
import { until } from "../../support/until.ts";

const directory = mkdtempSync(path.join(tmpdir(), "lockd-kept-"));
const txnId = "000000000000000000v0";
const file = path.join(directory, `${txnId}.keys`);
const line = keptKeyLine({
  ...{ namespace: "default", key: "k", leaseId: "000000000000000001v0", fencingToken: 1 },
  ttlSeconds: 3,
});
let kept: KeptKeys;
let renewed = 0;

afterEach(async () => {
  await kept.stop();
  rmSync(directory, { recursive: true, force: true });
});

test("deleting the notes releases no key; only a release note does", async () => {
  const lockd = {
    keepAlive: async () => {
      renewed += 1;
      return {} as never;
    },
  };
  kept = new KeptKeys({ lockd, clock: new RunClock(), txnId, file });
  writeFileSync(file, line);
  kept.start(() => {});
  await until(() => kept.keys.length === 1);
  rmSync(file);
  const before = renewed;
  await until(() => renewed > before + 1);
  expect(kept.keys).toHaveLength(1);
  writeFileSync(file, `${line}{"released":"000000000000000001v0"}\n`);
  await until(() => kept.keys.length === 0);
});
