/** Islands that start together become one cluster, and decide together. */
import { expect, test } from "vitest";
import { Islands } from "../../support/islands.ts";

/** Stages `{"on":name}` under the key "k" of each server's island. */
async function staged(rig: Islands, txnId: string, names: readonly string[]) {
  const leases = [];
  for (const name of names) {
    const engine = rig.engine(name);
    const lease = await rig.run(engine.acquire({ key: "k", owner: "w", txnId, txnLocal: false }));
    await rig.run(engine.update({ ...lease, key: "k" }, Buffer.from(`{"on":"${name}"}`)));
    leases.push({ ...lease, key: "k" });
  }
  return leases;
}

test.each([
  { servers: ["a1", "b1", "c1"], witness: false, parts: ["b1", "c1"] },
  { servers: ["a1", "a2", "b1"], witness: true, parts: ["b1", "a1"] },
])("$servers found, elect, and commit over $parts", async ({ servers, witness, parts }) => {
  const rig = await Islands.founded({ servers, witness });
  expect((await rig.engine("b1").islands.status({})).config?.voters).toHaveLength(3);
  const [first = { key: "" }] = await staged(rig, rig.txnId(), parts);
  await rig.run(rig.engine("b1").release(first));
  for (const name of parts) {
    const got = await rig.engine(name).get({ key: "k", public: true });
    expect(got.exists && Buffer.from(got.body as Uint8Array).toString()).toBe(`{"on":"${name}"}`);
    expect(await rig.engine(name).status({ key: "k" })).toMatchObject({ held: false });
  }
  expect(rig.logs.filter(({ level }) => level === "error")).toEqual([]);
});
