import { writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { watchKeys } from "../../../../src/features/encryption/server/key-watch.ts";
import { logLines } from "../../../server/protection/log-lines.ts";
import { EncryptedPlace, newKey, oldKey } from "../storage/encrypted-place.ts";

async function watching(store: Parameters<typeof watchKeys>[0]) {
  const place = new EncryptedPlace();
  const bundle = place.bundle("old", "server.pem");
  const watch = await watchKeys(store, { bundle });
  return (which: Parameters<typeof place.bundle>[0] | "damaged") => {
    if (which === "damaged") writeFileSync(bundle, "-----BEGIN CERTIFICATE-----\n");
    else place.bundle(which, "server.pem");
    const { lines, telemetry } = logLines();
    watch.logChanges(telemetry);
    return [watch.retiredKeysInUse(), ...lines.map(({ level, event }) => `${level} ${event}`)];
  };
}

test("a server whose bundle has moved on to another key gives no all-clear", async () => {
  const after = await watching({
    keys: { active: oldKey, retired: [] },
    retiredKeysInUse: () => 0,
  });
  expect(after("old")).toEqual([0]);
  expect(after("damaged")).toEqual([0]);
  expect(after("rotated")).toEqual([1, "warn storage.key.restart_needed"]);
  expect(after("new")).toEqual([1, "error storage.key.missing"]);
  expect(after("keyless")).toEqual([1, "error storage.key.missing"]);
});

test("a retired key is missed only until the store is rid of it", async () => {
  let inUse = 1;
  const keys = { active: newKey, retired: [oldKey] };
  const after = await watching({ keys, retiredKeysInUse: () => inUse });
  expect(after("rotated")).toEqual([1]);
  expect(after("new")).toEqual([1, "error storage.key.missing"]);
  inUse = 0;
  expect(after("new")).toEqual([0]);
});

test("a key file that is gone is reported", async () => {
  const store = { keys: { active: oldKey, retired: [] }, retiredKeysInUse: () => 0 };
  const { lines, telemetry } = logLines();
  (await watchKeys(store, { keyFile: "/nonexistent/storage.key" })).logChanges(telemetry);
  expect(lines).toMatchObject([
    { event: "storage.key.missing", error: expect.stringContaining("storage.key not found") },
  ]);
});
