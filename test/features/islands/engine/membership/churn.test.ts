/** After any faults of servers and network, all servers soon agree on members and leader. */
import { expect, test } from "vitest";
import { Rng } from "../../../../sim/rng.ts";
import { asServer, endpointOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, lists, staged, termOf, three, versions } from "./cluster-helpers.ts";

const servers = [...three, "a2", "b2"].sort();

async function disturb(fixture: Islands, rng: Rng): Promise<void> {
  const [name = "", other = ""] = [0, 1].map(() => servers[rng.below(servers.length)]);
  if (!fixture.running.includes(name)) return void fixture.start(name);
  const node = fixture.node(name);
  const faults: (() => unknown)[] = [
    () => fixture.abort(name),
    () => fixture.run(fixture.stop(name)),
    () => fixture.run(fixture.takeOver(name)),
    () => fixture.down(name),
    () => fixture.cut(name, other),
    () => fixture.delay(name, other, Infinity),
    () => fixture.delay(name, other, rng.below(1_500)),
    () => fixture.dropResponse(name, other, 1 + rng.below(8)),
    () => fixture.run(node.leave({}, asServer(name)).catch(() => {})),
    () => node.announce({ selfEndpoint: endpointOf(name) }, asServer(name)),
    () => fixture.heal(),
  ];
  await faults[rng.below(faults.length)]?.();
}

const seeds = Array.from({ length: Number(process.env.CHURN_SEEDS ?? 3) }, (_, at) => at + 1);

test.each(seeds)("seed %i", async (seed) => {
  const rng = new Rng(seed, "churn");
  const fixture = await Islands.bootstrapped({ servers, seed });
  for (let step = 0; step < 20; step += 1) {
    await disturb(fixture, rng);
    await fixture.clock.advance(rng.below(2) === 0 ? rng.below(200) : rng.below(5_000));
  }
  fixture.heal();
  for (const name of servers) {
    if (!fixture.running.includes(name)) await fixture.run(fixture.start(name));
    await fixture.node(name).announce({ selfEndpoint: endpointOf(name) }, asServer(name));
  }
  for (const name of three) await fixture.run(fixture.takeOver(name));
  await fixture.clock.advance(8_000);
  expect(await lists(fixture)).toEqual(servers.map(() => servers.join(" ")));
  const settled = [await fixture.elected(servers, 0), termOf(fixture, "a1")];
  await (await staged(fixture, three)).commitOn("c1");
  expect(await versions(fixture, three)).toEqual([1, 1, 1]);
  await fixture.clock.advance(4_000);
  expect([fixture.leader(), termOf(fixture, "a1")]).toEqual(settled);
  for (const name of servers) {
    const elections = eventsOf(fixture, "tc.leader.elected", name);
    const terms = elections.flatMap(({ fields }) => (fields.resumed ? [] : [Number(fields.term)]));
    expect(terms).toEqual([...new Set(terms)].sort((a, b) => a - b));
  }
});
