/** Work that keeps the process busy for longer than its lease is not done again. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { LeaseLostError } from "../../src/api/errors.ts";
import type { StateAccess } from "../../src/client/types.ts";
import { advancing, sessionFixture } from "./leases/session-fixture.ts";
import { failureOf } from "./transports/http/http-fixture.ts";

const short = { key: "orders/1", owner: "w1", ttlMs: 2_000 };

test.each(["acquireForUpdate", "transaction"] as const)("%s is not rerun", async (how) => {
  const { client, clock } = sessionFixture();
  let charged = 0;
  const charge = async (lease: Pick<StateAccess, "save">): Promise<void> => {
    charged += 1;
    clock.work(5_000);
    await lease.save({ charged });
  };
  const working =
    how === "acquireForUpdate"
      ? client.acquireForUpdate(short, charge)
      : client.transaction(async (tx) => charge(await tx.acquire(short)), { retries: 3 });
  const error = await failureOf(advancing(clock, working));
  expect(error).toBeInstanceOf(LeaseLostError);
  expect(error).toMatchObject({ message: expect.stringMatching(/too busy to renew/) });
  expect(charged).toBe(1);
  expect(await client.getBytes("orders/1")).toBeNull();
});

test("blocking work is not rerun when it is the first thing a program does", async () => {
  const library = JSON.stringify(new URL("../../src/index.ts", import.meta.url));
  const program = `
    const { openLockd } = await import(${library});
    const lockd = await openLockd({ store: "mem://" });
    let charged = 0;
    const outcome = await lockd
      .acquireForUpdate({ key: "k", owner: "x", ttlMs: 1_000 }, async (lease) => {
        charged += 1;
        const began = performance.now();
        while (performance.now() - began < 3_000);
        await lease.save({ charged });
      })
      .catch((error) => error.message);
    await lockd.close();
    console.log(JSON.stringify({ charged, outcome }));`;
  const flags = ["--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, flags);
  const expected = { charged: 1, outcome: expect.stringMatching(/too busy to renew/) };
  expect(JSON.parse(stdout)).toEqual(expected);
});
