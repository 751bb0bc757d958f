/**
 * Transactions of two keys over HTTP, compared with the same work as two transactions of one key
 * each, by 64 clients on a durable disk store. The two alternate, so that noise on the machine
 * affects both alike.
 *
 * node bench/txn-http.ts [seconds of each run] [rounds]; needs `npm run build`
 */
import { scratchDirectory, startLockd } from "./support/children.ts";
import { loadInChild } from "./support/load-in-child.ts";

const seconds = Number(process.argv[2] ?? 4);
const rounds = Number(process.argv[3] ?? 3);
const connections = 64;

const directory = scratchDirectory();
const lockd = await startLockd(`disk://${directory}`);

for (let round = 0; round < rounds; round += 1) {
  const alone = await loadInChild(lockd, { cycle: "apart", seconds, connections });
  const joint = await loadInChild(lockd, { cycle: "jointly", seconds, connections });
  const ratio = joint.cyclesPerSecond / alone.cyclesPerSecond;
  console.log(
    `${connections} clients over HTTP: ` +
      `two of one key ${alone.cyclesPerSecond.toFixed(0)} pairs/s ` +
      `(6 calls, ${alone.cpuMicros.toFixed(0)} us server CPU), one of two keys ` +
      `${joint.cyclesPerSecond.toFixed(0)} (5 calls, ${joint.cpuMicros.toFixed(0)} us): ` +
      `rate ${ratio.toFixed(2)} x (wanted: 0.6), ` +
      `CPU ${(joint.cpuMicros / alone.cpuMicros).toFixed(2)} x`,
  );
}
await lockd.stop();
