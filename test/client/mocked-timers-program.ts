/** Makes the calls of `unasked-waits.ts` with all timers mocked from before lockd is loaded. */
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import path from "node:path";
import { mock } from "node:test";
import type * as Library from "../../src/index.ts";
import { unaskedWaits } from "./unasked-waits.ts";

mock.timers.enable();
// Unlike an ES module, this form of the library always sees the mocks in `node:timers`.
const library: typeof Library = createRequire(import.meta.url)("../../dist/index.cjs");
const directory = mkdtempSync(path.join(tmpdir(), "lockd-timers-"));
process.on("exit", () => rmSync(directory, { recursive: true, force: true }));

const isInMemory = process.argv[2] === "memory";
for (const [name, run] of Object.entries(unaskedWaits)) {
  // The last line names the call that hangs.
  console.error(name);
  const store = isInMemory ? "mem://" : `disk://${mkdtempSync(path.join(directory, "store-"))}`;
  const lockd = await library.openLockd({ store });
  const other = isInMemory ? lockd : await library.openLockd({ store });
  await run({ library, lockd, other });
  await Promise.all([lockd.close(), other.close()]);
}
console.log("done");
