/** After any faults of servers and network, all servers soon agree on members and leader. */
import { expect, test } from "vitest";
import { Rng } from "../../../../sim/rng.ts";
import { asServer, endpointOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, lists, staged, termOf, three, versions } from "./cluster-helpers.ts";

const servers = [...three, "a2", "b2"].sort();

async function disturb(rig: Islands, rng: Rng): Promise<void> {
  const [name = "", other = ""] = [0, 1].map(() => servers[rng.below(servers.length)]);
  if (!rig.running.includes(name)) return void rig.start(name);
  const node = rig.node(name);
  const faults: (() => unknown)[] = [
    () => rig.abort(name),
    () => rig.run(rig.stop(name)),
    () => rig.run(rig.takeOver(name)),
    () => rig.down(name),
    () => rig.cut(name, other),
    () => rig.delay(name, other, Infinity),
    () => rig.delay(name, other, rng.below(1_500)),
    () => rig.dropResponse(name, other, 1 + rng.below(8)),
    () => rig.run(node.leave({}, asServer(name)).catch(() => {})),
    () => node.announce({ selfEndpoint: endpointOf(name) }, asServer(name)),
    () => rig.heal(),
  ];
  await faults[rng.below(faults.length)]?.();
}

const seeds = Array.from({ length: Number(process.env.CHURN_SEEDS ?? 3) }, (_, at) => at + 1);

test.each(seeds)("seed %i", async (seed) => {
  const rng = new Rng(seed, "churn");
  const rig = await Islands.bootstrapped({ servers, seed });
  for (let step = 0; step < 20; step += 1) {
    await disturb(rig, rng);
    await rig.clock.advance(rng.below(2) === 0 ? rng.below(200) : rng.below(5_000));
  }
  rig.heal();
  for (const name of servers) {
    if (!rig.running.includes(name)) await rig.run(rig.start(name));
    await rig.node(name).announce({ selfEndpoint: endpointOf(name) }, asServer(name));
  }
  for (const name of three) await rig.run(rig.takeOver(name));
  await rig.clock.advance(8_000);
  expect(await lists(rig)).toEqual(servers.map(() => servers.join(" ")));
  const settled = [await rig.elected(servers, 0), termOf(rig, "a1")];
  await (await staged(rig, three)).commitOn("c1");
  expect(await versions(rig, three)).toEqual([1, 1, 1]);
  await rig.clock.advance(4_000);
  expect([rig.leader(), termOf(rig, "a1")]).toEqual(settled);
  for (const name of servers) {
    const elections = eventsOf(rig, "tc.leader.elected", name);
    const terms = elections.flatMap(({ fields }) => (fields.resumed ? [] : [Number(fields.term)]));
    expect(terms).toEqual([...new Set(terms)].sort((a, b) => a - b));
  }
});
