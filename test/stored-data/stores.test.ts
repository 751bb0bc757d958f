/** The stores and backups of every release open whole. See README.md. */
import { cpSync, readFileSync } from "node:fs";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import { beforeAll, describe, expect, test } from "vitest";
import type { Lockd } from "../../src/api/lockd.ts";
import { decodeStoreTime, storeTimeName } from "../../src/engine/store-clock/readings.ts";
import { releases } from "../support/releases.ts";
import { temporaryDirectory } from "../support/shared-stores.ts";
import { bundleName, readNotes, storesOf } from "./fixture.ts";
import { expectSamples, MachineTime, open, recordsOf, travelTo, unpacked } from "./opened.ts";
import { isSince } from "./samples/samples.ts";

const minuteMs = 60_000;
const decadeMs = 3_652 * 86_400_000;

describe.each(releases)("%s", (release) => {
  let fixture: string;
  beforeAll(() => {
    fixture = unpacked(release, "stores");
  });

  describe.each(storesOf(release))("$name", ({ name, isLog, isEncrypted }) => {
    /** A copy of the store, `ageMs` after its last write. */
    function copyAfter(ageMs: number) {
      const folder = path.join(fixture, name);
      const notes = readNotes(folder);
      travelTo(notes.madeAtMs + ageMs);
      const copy = temporaryDirectory();
      cpSync(path.join(folder, "store"), copy, { recursive: true, preserveTimestamps: true });
      const encryption = isEncrypted ? { bundle: path.join(fixture, bundleName) } : {};
      const clock = isLog ? new MachineTime() : undefined;
      const restore = async (backup: Buffer): Promise<Lockd> => {
        const lockd = open({ store: `disk://${temporaryDirectory()}`, encryption });
        expect(await lockd.backups.restore({}, backup)).toMatchObject({ damaged: [] });
        return lockd;
      };
      return { folder, notes, restore, options: { store: `disk://${copy}`, encryption, clock } };
    }

    test("has every sample, and so has a backup of it", async () => {
      const { notes, restore, options } = copyAfter(minuteMs);
      const lockd = open(options);
      const backup = await buffer(await lockd.backups.save({}));
      await expectSamples(lockd, release, notes, { isRestored: false });
      await expectSamples(await restore(backup), release, notes, { isRestored: true });
    });

    test("has what does not expire ten years later", async () => {
      const { notes, options } = copyAfter(decadeMs);
      await expectSamples(open(options), release, notes, { isRestored: false, isLate: true });
    });

    if (isLog || !isSince(release, "0.2.0")) return;

    test("its clock goes on although the machine's is ten years behind", async () => {
      const { notes, options } = copyAfter(-decadeMs);
      // Without a reading, the clock would follow the newest message, and so pass the second check.
      const records = await recordsOf(options.store, options.encryption);
      const { bytes } = records.find(({ name }) => name === storeTimeName) ?? expect.unreachable();
      expect(decodeStoreTime(bytes)?.storeMs).toBeGreaterThan(notes.madeAtMs - 60 * minuteMs);
      const { nowUnixMs } = await open(options).observation.overview({});
      expect(nowUnixMs).toBeGreaterThan(notes.madeAtMs - 60 * minuteMs);
    });

    test("the release's backup has every sample", async () => {
      const { folder, notes, restore } = copyAfter(minuteMs);
      const lockd = await restore(readFileSync(path.join(folder, "backup")));
      await expectSamples(lockd, release, notes, { isRestored: true });
    });
  });
});
