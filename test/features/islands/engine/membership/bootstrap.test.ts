/** Islands that start together become one cluster, and decide together. */
import { expect, test } from "vitest";
import { Islands } from "../../../../support/islands.ts";
import { staged, three, versions } from "./cluster-helpers.ts";

test.each([
  { servers: three, witness: false, participants: ["b1", "c1"] },
  { servers: ["a1", "a2", "b1"], witness: true, participants: ["b1", "a1"] },
])(
  "$servers bootstrap, elect, and commit over $participants",
  async ({ servers, witness, participants }) => {
    const fixture = await Islands.bootstrapped({ servers, witness });
    expect((await fixture.engine("b1").islands.status({})).config?.voters).toHaveLength(3);
    const { commitOn } = await staged(fixture, participants);
    expect(await versions(fixture, participants)).toEqual([0, 0]);
    expect(await commitOn("b1")).toMatchObject({ state: "commit" });
    expect(await versions(fixture, participants)).toEqual([1, 1]);
    expect(fixture.logs.filter(({ level }) => level === "error")).toEqual([]);
  },
);
