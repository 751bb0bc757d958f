import { existsSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openStandby } from "../../../src/storage/open.ts";

const claim = { node: "a", endpoints: [], leaseMs: 10_000, cas: [] };

test("a standby does not replace a lost store, but takes it once it is back", async () => {
  const parent = mkdtempSync(path.join(tmpdir(), "lockd-standby-"));
  onTestFinished(() => rmSync(parent, { recursive: true, force: true }));
  const directory = path.join(parent, "store");
  const moved = path.join(parent, "moved");
  const first = await openStandby(`disk://${directory}`, {});
  const second = await openStandby(`disk://${directory}`, {});
  const owned = await first.take(claim);
  expect(await second.take(claim)).not.toHaveProperty("store");

  renameSync(directory, moved);
  await expect(second.take(claim)).rejects.toMatchObject({
    kind: "replaced",
    message: expect.stringContaining("restore a backup"),
  });
  expect(existsSync(directory)).toBe(false);

  renameSync(moved, directory);
  if ("store" in owned) await owned.store.close();
  const taken = await second.take(claim);
  expect(taken).toHaveProperty("store");
  if ("store" in taken) await taken.store.close();
  await Promise.all([first.close(), second.close()]);
});
