/** Books payments from a queue into accounts: each exactly once. worker.ts NAME STORE */
import { openLockd } from "lockd";
import { leaseMs, paymentsOf } from "./payments.ts";

const [name = "", store = ""] = process.argv.slice(2);
/** For the example: die in the middle of the booking after so many. */
const crashAfter = Number(process.env.CRASH_AFTER ?? Number.POSITIVE_INFINITY);

const lockd = await openLockd({ store });
let booked = 0;

const group = paymentsOf(lockd).work(
  async ({ payload: { account, cents }, tx }) => {
    const key = await tx.acquire({ key: `accounts/${account}`, ttlMs: leaseMs });
    const before = await key.loadOr({ cents: 0, bookings: 0 });
    await key.save({ cents: before.cents + cents, bookings: before.bookings + 1 });
    if (booked >= crashAfter) {
      console.log(`${name} dies`);
      process.kill(process.pid, "SIGKILL");
    }
    booked += 1;
  }, // the payment leaves the queue and the account changes; or neither
  {
    name,
    transaction: true,
    retryDelayMs: 500,
    onError: ({ error }) => console.error(`will try again: ${error}`),
  },
);

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => void group.drain());
await group.done;
await lockd.close();
