/** Money moves between two stores that share nothing, and the leader dies in the middle. */
import { type Island, leaderOf, twoIslands } from "../support/islands.ts";
import { check, inSandbox, untilReachable } from "../support/sandbox.ts";

const centsAt = async ({ client }: Island) => (await client.loadOr("account", { cents: 0 })).cents;

await inSandbox(async (directory, use) => {
  const [east, west] = await twoIslands(directory, use);

  const transfer = (cents: number, beforeCommit = async () => {}) =>
    east.client.transaction(
      async (tx) => {
        const from = await tx.acquire("account");
        const to = await tx.on(west.client).acquire("account");
        await from.mutate(`/cents=-${cents}`);
        await to.mutate(`/cents=+${cents}`);
        await beforeCommit();
      },
      { islands: true, ttlMs: 120_000, retries: 20 },
    );

  await transfer(100);
  check((await untilCents(west, 100)) && (await untilCents(east, -100)), "100 cents have moved");

  const leader = await leaderOf([east, west]);
  await transfer(25, async () => {
    console.log(`both halves are staged; killing ${leader.name}, the leader`);
    await leader.server.close();
  });
  const survivor = leader === east ? west : east;
  check(Math.abs(await centsAt(survivor)) === 125, `${survivor.name} and the witness committed`);

  leader.restart();
  await untilCents(leader, leader === east ? -125 : 125);
  check(
    (await centsAt(east)) + (await centsAt(west)) === 0,
    `with ${leader.name} back, the sum is 0`,
  );
});

/** An island shows a commit once it has learned the outcome, which takes longer if it was down. */
function untilCents(island: Island, cents: number): Promise<boolean> {
  return untilReachable(
    `${island.name} has ${cents}`,
    async () => (await centsAt(island)) === cents,
  );
}
