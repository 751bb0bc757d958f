/** How long the history of a script is kept. */
import { mkdtempSync, readdirSync, rmSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { appendEvent, readEvents } from "../../../src/cli/shell/history-files.ts";

test("a new file leaves a history that is almost two days old", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-history-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const env = { LOCKD_CACHE_DIR: directory };
  const txnId = "dcnjl0il0ohlhqk43p30";
  const asked = { kind: "asked", outcome: "commit" } as const;
  await appendEvent(txnId, asked, env);
  const [name = ""] = readdirSync(path.join(directory, "scripts"));
  utimesSync(path.join(directory, "scripts", name), 0, new Date(Date.now() - 47 * 3_600_000));
  await appendEvent(txnId.replace("dcnj", "dcnk"), asked, env);
  expect(readEvents(txnId, env)).toMatchObject([asked]);
});
