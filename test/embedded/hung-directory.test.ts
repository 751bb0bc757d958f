/** When a caller gives up the directory of a shared log. */
import { mkdirSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { unlessHung } from "../../src/embedded/hung-mount.ts";
import { callOnMount } from "../../src/platform/files/mount-calls.ts";
import { logDirectoryOf } from "../../src/storage/disk/directory-layout.ts";
import { locationOf } from "../../src/storage/store-location.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { storeDirectory } from "./local-fixture.ts";

test.for(["?shared=1", ""])("a hung log at DIR%s is given up after the wait", async (query) => {
  const directory = await storeDirectory();
  mkdirSync(logDirectoryOf(directory));
  await locationOf(`disk://${directory}${query}`);
  const clock = new ManualClock();
  const outage = Promise.withResolvers<void>();
  onTestFinished(() => {
    outage.resolve();
  });

  const givenUp = vi.fn();
  void unlessHung({ clock, directory, afterMs: 60_000 }, (hung) => {
    hung.addEventListener("abort", givenUp);
    return callOnMount(directory, () => outage.promise);
  });
  await clock.advance(59_000);
  expect(givenUp).not.toHaveBeenCalled();
  await clock.advance(20_000);
  expect(givenUp).toHaveBeenCalled();
});
