/** Runs `count-requests.ts` on each version of NFS. */
import { on, startNfs, versions } from "./machines.ts";
import { check, sh } from "./shell.ts";

await startNfs();
for (const version of versions) {
  await check(`${version}: the requests of each call are within their bounds`, async () => {
    console.log(await sh(`node test/systems/guest/count-requests.ts ${version}`, on("a")));
  });
}
