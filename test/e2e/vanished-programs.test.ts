/** The packets of a machine are dropped for good, while its program waits for a key and for jobs. */
import path from "node:path";
import { expect, test } from "vitest";
import { hostsOf } from "../support/hosts.ts";
import { until } from "../support/until.ts";

const library = path.join(import.meta.dirname, "../../dist/index.js");
const lostWaiters = 20;

function program(waiters: number): string {
  return `
    import { createClient, defineQueue } from "${library}";
    const lockd = createClient({ endpoints: "http://locks:9341", wire: "first" });
    const subscribe = { visibilityMs: 5000 };
    const report = ({ message }) => console.log("delivery", message.attempts);
    defineQueue(lockd, "jobs").work(report, { workers: ${waiters}, subscribe });
    for (let count = 0; count < ${waiters}; count += 1) {
      lockd.withLease("k", (lease) => console.log("token", lease.fencingToken), { ttlMs: 5000 });
    }`;
}

test("a live program gets the key and the job before most vanished waiters", async (context) => {
  const { locks, lost, live } = await hostsOf(context, ["locks", "lost", "live"]);
  await locks.serve("lockd serve --store mem:// --listen 0.0.0.0:9341 --disable-mtls");
  locks.profile.push("export LOCKD_CLIENT_SERVER=http://locks:9341");
  await locks.output("lockd acquire k --ttl 10m >lease");
  const waitUntil = (count: number) =>
    until(async () => {
      expect(JSON.parse(await locks.output("lockd status k --json")).waiters).toBe(count);
      expect(JSON.parse(await locks.output("lockd stats jobs --json")).waiting_consumers).toBe(
        count,
      );
    });
  lost.write("program.mjs", program(lostWaiters));
  lost.start("node program.mjs");
  await waitUntil(lostWaiters);
  live.write("program.mjs", program(1));
  const running = live.start("node program.mjs");
  await waitUntil(lostWaiters + 1);

  // Without its address the host sends no reset, and the server's host keeps sending to it.
  await lost.output("ip address flush dev eth0");
  await locks.output(". ./lease; lockd release; lockd enqueue jobs -d {}");
  for (const counter of ["token", "delivery"]) {
    const pattern = new RegExp(`${counter} (\\d+)`);
    const turn = await until(() => Number(pattern.exec(running.stdout())?.[1]) || false);
    // A turn takes a lease of 5 s, so at most eight of them fit before the server notices.
    expect(turn).toBeGreaterThan(1);
    expect(turn).toBeLessThan(lostWaiters);
  }
}, 240_000);
