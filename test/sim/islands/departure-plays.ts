/** Directed runs in which an island leaves its cluster, or is removed. */
import type { Play } from "./simulation.ts";

const three = { joins: { a: "abc", b: "abc", c: "abc" } };

/** A client that has not heard of the departure asks that island about a committed transfer. */
const formerMember: Play = {
  layout: three,
  async run(on) {
    await on.agreed("abc");
    const transfer = await on.staged("ab");
    await transfer.decide(on.at("a"), "commit");
    await on.departures.leave(on.at("c"), 20);
    await transfer.decide(on.at("c"), "rollback");
  },
};

/** The only voter leaves, and its votes take long to reach the island that stays. */
const leavingVoter: Play = {
  layout: { joins: { a: "ab", b: "ab" } },
  async run(on) {
    await on.agreed("ab");
    const isRemoved = (): boolean => (on.at("a").disk.acceptorState?.config?.epoch ?? 0) > 1;
    on.stage.network.gate(({ name }) => name === "tc.book" && isRemoved());
    await on.departures.leave(on.at("a"), 1);
    await on.wait(15_000);
  },
};

/** An island is down while its part is committed, is taken out meanwhile, and may come back. */
function absentParticipant(downMs: number | undefined): Play {
  return {
    layout: { ...three, allLead: false },
    async run(on) {
      await on.agreed("abc");
      const transfer = await on.staged("ac");
      if (downMs === undefined) on.operator.giveUp(on.at("c"));
      else on.departures.stopFor(on.at("c"), downMs);
      await transfer.decide(on.at("a"), "commit");
    },
  };
}

/** One island leaves while the store of another is empty, and cannot hear of that. */
const emptiedMeanwhile: Play = {
  layout: { joins: { a: "abc", b: "abc", c: "abc" }, hasNames: true },
  async run(on) {
    await on.agreed("abc");
    await on.wait(6_000);
    on.cut("b");
    on.operator.empty(on.at("b"));
    await on.departures.leave(on.at("c"), 20);
  },
};

export const departurePlays = {
  lostParticipant: absentParticipant(undefined),
  returningParticipant: absentParticipant(40_000),
  formerMember,
  leavingVoter,
  emptiedMeanwhile,
};
