/** Thirty payments, three workers, two of which die in the middle: every cent is there, once. */
import path from "node:path";
import { openLockd } from "lockd";
import { check, inSandbox, Program, until } from "../support/sandbox.ts";
import { paymentsOf } from "./payments.ts";

const worker = path.join(import.meta.dirname, "worker.ts");
const accounts = ["ada", "bert", "carl"];
const payments = Array.from({ length: 30 }, (_, n) => ({
  account: accounts[n % accounts.length] ?? "",
  cents: 100 + n,
}));

await inSandbox(async (directory, use) => {
  const store = `disk://${path.join(directory, "store")}`;
  const lockd = use(await openLockd({ store }));
  await paymentsOf(lockd).enqueueMany(payments.map((payload) => ({ payload })));

  const start = (name: string, env: NodeJS.ProcessEnv = {}) =>
    use(new Program(worker, [name, store], env));
  const mortal = [start("one", { CRASH_AFTER: "2" }), start("two", { CRASH_AFTER: "4" })];
  for (const one of mortal) check((await one.end()) === "SIGKILL", "a worker died while booking");
  const last = start("three");
  await until("the last worker books the rest", async () => {
    return (await Array.fromAsync(lockd.queues.peek("payments"))).length === 0;
  });
  last.send("SIGTERM");
  check((await last.end()) === 0, "it ends when it is told to");

  for (const account of accounts) {
    const mine = payments.filter((payment) => payment.account === account);
    const cents = mine.reduce((sum, payment) => sum + payment.cents, 0);
    const booked = await lockd.load<object>(`accounts/${account}`, { public: true });
    const expected = JSON.stringify({ cents, bookings: mine.length });
    check(JSON.stringify(booked) === expected, `${account} has ${expected}`);
  }
});
