/** Two machines on one store, with each version of NFS. No URL says that the store is shared. */
import assert from "node:assert/strict";
import { machines, on, startNfs, versions } from "./machines.ts";
import { check, sh } from "./shell.ts";
import { Writers } from "./writers.ts";

await startNfs();
for (const version of versions) {
  const store = `disk:///mnt/${version}/store-${version}`;
  const writers = new Writers(store);
  await check(`${version}: two writers create one store and take turns`, () => writers.commit(15));
  for (const when of ["at once", "as the holder"] as const) {
    await check(`${version}: work goes on after each is killed ${when}`, async () => {
      for (const machine of machines) {
        await writers.crash(machine, when);
        await writers.commit(5);
      }
    });
  }
  await check(`${version}: no commit is lost, and tokens rise`, () => writers.stopAndVerify());
  await check(`${version}: verify store passes on both machines`, async () => {
    for (const machine of machines) {
      const report = await sh(`lockd verify store --store ${store}`, on(machine));
      // lockd has recognised the mount, and objects to none of the options that the manual gives.
      assert.match(report, /MountOptions: warning: .* NFS export is async/);
      assert.doesNotMatch(report, /lookupcache/);
    }
  });
}
