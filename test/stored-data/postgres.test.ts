/** What every release has stored in PostgreSQL is whole after its dump was restored. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import { describe, expect, type TestContext, test } from "vitest";
import { withRecovery } from "../../src/features/sql/cli/postgres.ts";
import { settleOutbox } from "../../src/features/sql/client/outbox/settle-outbox.ts";
import { sharedPostgres, TestDatabase } from "../support/postgres.ts";
import { temporaryDirectory } from "../support/shared-stores.ts";
import { releasesWith } from "./archives.ts";
import { readNotes } from "./fixture.ts";
import { expectSamples, MachineTime, open, travelTo, unpacked } from "./opened.ts";
import { stateOf, take } from "./samples/sample.ts";
import { isSince } from "./samples/samples.ts";

describe.each(releasesWith("postgres"))("%s", (release) => {
  async function restoreDump(context: TestContext, ageMs: number) {
    const folder = unpacked(release, "postgres");
    const server = await sharedPostgres(context);
    // A prepared transaction knows its database by name.
    const database = await server.database({}, "shop");
    const main = new TestDatabase(server.port, "postgres");
    context.onTestFinished(async () => void (await main.admin("DROP DATABASE shop WITH (FORCE)")));
    await database.query(readFileSync(path.join(folder, "dump.sql"), "utf8"));
    const notes = readNotes(folder);
    travelTo(notes.madeAtMs + ageMs);
    return { folder, database, notes };
  }

  test("its store has every sample, and so has a backup of it", async (context) => {
    const { database, notes } = await restoreDump(context, 1_000);
    const lockd = open({ store: database.url, clock: new MachineTime() });
    const restored = open({ store: `disk://${temporaryDirectory()}` });
    await restored.backups.restore({}, await buffer(await lockd.backups.save({})));
    await expectSamples(lockd, release, notes, { isRestored: false });
    await expectSamples(restored, release, notes, { isRestored: true });
  });

  test("a take-over finishes the commit and forwards the row of a crashed program", async (context) => {
    const { folder, database } = await restoreDump(context, 3_600_000);
    const storeUrl = `disk://${folder}/program`;
    const lockd = open({ store: storeUrl });
    expect((await lockd.transactions.list({})).transactions).toMatchObject([{ state: "pending" }]);
    const use = {
      lockd,
      mode: { kind: "inline", source: "--store", storeUrl },
      say() {},
    } as Parameters<typeof withRecovery>[1];
    await withRecovery({ url: database.url, source: "test" }, use, async (recovery, forwarder) => {
      expect((await recovery.settle({ takesOver: true })).unsettled).toEqual([]);
      await forwarder.takeOver();
      await settleOutbox(forwarder);
    });
    expect(await stateOf(lockd, "sold")).toBe("tea");
    const mail = { payload: "Grüße", attributes: { to: "ada" } };
    expect(await take(lockd, "mails")).toMatchObject(isSince(release, "0.4.0") ? [mail] : []);
  });
});
