/** Two machines on one store, with each version of NFS. No URL says that the store is shared. */
import assert from "node:assert/strict";
import { machines, on, rootOn, startNfs, versions } from "./machines.ts";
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
  await check(`${version}: unsafe mounts are refused, and the cures work`, async () => {
    const point = `/mnt/plain-${version}`;
    const options = `vers=${version.slice(1)},${version === "v3" ? "nolock" : "hard"}`;
    const mount = `mount -t nfs -o ${options} files:/srv/export ${point}`;
    await sh(`mkdir ${point} && ${mount}`, [
      "/usr/bin/nsenter",
      "--net=/run/netns/a",
      ...rootOn("a"),
    ]);
    const run = (url: string) =>
      sh(`lockd run k --store '${url}' -- echo ran 2>&1 || true`, on("a"));
    for (const name of [`store-${version}`, "new"]) {
      assert.match(await run(`disk://${point}/${name}`), /store_unusable.*lookupcache=positive/);
    }
    assert.doesNotMatch(await sh(`ls ${point}`, on("a")), /^new$/m);
    assert.equal(await run(`disk://${point}/store-${version}?shared=0`), "ran");
    assert.equal(await run(`disk://${point}/database-${version}?shared=0`), "ran");
    for (const mounted of [point, `/mnt/${version}`]) {
      assert.match(await run(`disk://${mounted}/database-${version}`), /store_unusable.*shared=0/);
    }
  });
}
