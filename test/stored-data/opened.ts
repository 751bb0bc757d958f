/** Opens fixtures with this checkout, at a time that the test chooses. */
import { expect, onTestFinished, vi } from "vitest";
import type { Lockd } from "../../src/api/lockd.ts";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import type { LocalLockdOptions } from "../../src/embedded/local-options.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import type { EncryptionOptions } from "../../src/ports/encryption-options.ts";
import { openStore } from "../../src/storage/open.ts";
import type { Release } from "../support/releases.ts";
import { temporaryDirectory } from "../support/shared-stores.ts";
import { archiveOf, type Part, unpack } from "./archives.ts";
import type { Notes } from "./fixture.ts";
import type { Situation } from "./samples/sample.ts";
import { samplesOf } from "./samples/samples.ts";

/** Stops the machine's wall clock at this time, until the end of the test. */
export function travelTo(timeMs: number): void {
  vi.setSystemTime(timeMs);
  onTestFinished(() => void vi.useRealTimers());
}

/** The engine uses a manual clock as it is. A log would take its time from the file system. */
export class MachineTime extends SystemClock {
  readonly isManual = true;
}

const logOptions = () => ({ settings: { env: { LOCKD_CACHE_DIR: temporaryDirectory() } } });

export function open(options: LocalLockdOptions): LocalLockd {
  const lockd = new LocalLockd({ log: logOptions(), ...options });
  onTestFinished(() => lockd.close());
  return lockd;
}

/** Runs the check of each sample that the release could store, and names all that fail. */
export async function expectSamples(
  lockd: Lockd,
  release: Release,
  notes: Notes,
  situation: Situation & { readonly isLate?: true },
): Promise<void> {
  const samples = samplesOf(release);
  expect(Object.keys(notes.samples).sort()).toEqual(samples.map(([name]) => name).sort());
  const failures: Record<string, string> = {};
  for (const [name, { check, expires }] of samples) {
    if (expires && situation.isLate) continue;
    await check(lockd, notes.samples[name], situation).catch((error: unknown) => {
      failures[name] = String(error);
    });
  }
  expect(failures).toEqual({});
}

/** A new copy of a fixture. */
export function unpacked(release: Release, part: Part): string {
  const folder = temporaryDirectory();
  unpack(archiveOf(release, part), folder);
  return folder;
}

/** All records, read without an engine, which would change some. */
export async function recordsOf(url: string, encryption: EncryptionOptions = {}) {
  const store = await openStore(url, {
    accessMode: "exclusive",
    encryption,
    log: logOptions(),
  });
  const { objects, more } = await store.scan("", { limit: 1_000 }).finally(() => store.close());
  expect(more).toBe(false);
  return objects.map(({ name, bytes }) => ({ name, bytes }));
}
