/** A long batch checks its new names with one look at their range. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openStore } from "../../../src/storage/open.ts";

const create = (name: string) =>
  ({ kind: "put", name, bytes: Buffer.from("x"), when: { kind: "absent" } }) as const;

const names = (folder: string) => Array.from({ length: 20 }, (_, at) => `${folder}/${at + 10}`);

test.each(["multi-process", "exclusive"] as const)(
  "any name that exists conflicts: %s",
  async (mode) => {
    const directory = mkdtempSync(path.join(tmpdir(), "lockd-new-names-"));
    const open = () => openStore(`disk://${directory}`, { accessMode: mode });
    const first = await open();
    await first.apply(["a/10", "b/19", "c/29"].map(create));
    // Closing moves the records from the journal into rows.
    await first.close();
    const store = await open();
    onTestFinished(async () => {
      await store.close();
      rmSync(directory, { recursive: true });
    });
    const batches = [names("a"), names("b"), names("c"), [...names("d"), "a/10"], names("d")];
    const results = [];
    for (const batch of batches) results.push(await store.apply(batch.map(create)));
    expect(results).toMatchObject([
      ...[0, 9, 19, 20].map((step) => ({ step })),
      { kind: "applied" },
    ]);
  },
);
