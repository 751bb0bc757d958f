/** A reconfiguration that stops halfway never gives the vote to stores that are gone. */
import { describe, expect, test } from "vitest";
import type { Ballot, Vote, VoteRequest } from "../../../../../src/api/islands.ts";
import {
  highest,
  leastBinding,
  noVote,
} from "../../../../../src/features/islands/engine/consensus/ballots.ts";
import { successor } from "../../../../../src/features/islands/engine/consensus/voters.ts";
import { hashOf, Islands, witnessUrl } from "../../../../support/islands.ts";
import { decide, shown, stage } from "./steps.ts";

const servers = ["a1", "b1", "c1", "d1", "e1"];
const ballotOf = (round: number): Ballot => [round, "0".repeat(16)];

/** Five islands, of which a, b and c vote. A proposer that has died wanted a, d and e to vote. */
async function cluster({ voters = ["a1", "b1", "c1"] } = {}) {
  const moves = new Map<string, string>();
  const rig = await Islands.bootstrapped({
    servers,
    island: (name) => ({ place: moves.get(name) ?? name }),
  });
  const standingOf = (server: string) => rig.engine(server).islands.standing({});
  const operator = async () => rig.engine(await rig.elected()).islands;
  const holderOf = (name: string) =>
    name === witnessUrl ? { store: name } : { backendHash: hashOf(name) };
  const name = async (...names: readonly string[]) =>
    rig.run((await operator()).nameVoters({ voters: names.map(holderOf) }));
  const { config } = await name(...voters);
  await rig.untilConverged();
  const wanted = ["a1", "d1", "e1"].map(async (server) => ({
    ...holderOf(server),
    storeId: (await standingOf(server)).storeId,
  }));
  const next = successor(config, { voters: await Promise.all(wanted) });
  const send = async (server: string, proposal: VoteRequest["next"]) => {
    const request = { storeId: (await standingOf(server)).storeId, epoch: config.epoch };
    return rig.engine(server).islands.vote({ ...request, next: proposal });
  };
  return {
    ...{ rig, config, name, operator },
    promise: (server: string) => send(server, { ballot: ballotOf(1) }),
    accept: (server: string) => send(server, { ballot: ballotOf(1), state: next }),
    epoch: async () => (await standingOf("a1")).config?.epoch,
    voters: async () =>
      (await standingOf("a1")).config?.voters
        .map(({ backendHash }) => backendHash?.at(-1))
        .join(""),
    async move(...names: readonly string[]): Promise<void> {
      for (const server of names) rig.abort(server);
      for (const server of names) moves.set(server, "elsewhere");
      await rig.run(Promise.all(names.map((server) => rig.start(server))));
    },
  };
}

async function commits(rig: Islands): Promise<boolean> {
  await rig.elected();
  return (await decide(rig, "a1", rig.txnId(), "commit")) === "commit";
}

describe("a change that its proposer has given up", () => {
  test("is finished without an operator if a majority has accepted it", async () => {
    const { rig, accept, voters, move } = await cluster();
    await Promise.all(["a1", "b1"].map(accept));
    await rig.clock.advance(15_000);
    expect(await voters()).toBe("ade");
    for (const server of ["d1", "e1"]) {
      await move(server);
      await rig.untilConverged();
    }
    expect(await commits(rig)).toBe(true);
  });

  test("is closed if it has only promises, so that a late proposal is refused", async () => {
    const { rig, promise, accept, voters } = await cluster();
    await Promise.all(["b1", "c1"].map(promise));
    await rig.clock.advance(15_000);
    await expect(accept("b1")).rejects.toThrow("tc_voters_changed");
    expect(await voters()).toBe("abc");
  });

  test("is dropped if only a minority has accepted it and its stores were moved", async () => {
    const { rig, config, accept, voters, epoch, move, name } = await cluster();
    await move("d1", "e1");
    await rig.untilConverged();
    await accept("a1");
    // The first promises to arrive include the one that names the moved stores.
    for (const server of servers) rig.delay("c1", server, 100);
    await name("b1");
    expect([await voters(), await epoch()]).toEqual(["b", config.epoch + 1]);
    expect(await commits(rig)).toBe(true);
  });

  test("does not outlive the response to an operator who names the current voters", async () => {
    const { rig, accept, voters, name } = await cluster();
    await Promise.all(["a1", "b1"].map(accept));
    await expect(name("a1", "b1", "c1")).rejects.toThrow("another change of the voters came first");
    await name("a1", "b1", "c1");
    await rig.clock.advance(15_000);
    expect(await voters()).toBe("abc");
  });
});

test("new voters that are lost while the promises are gathered do not get the vote", async () => {
  const { rig, voters, name } = await cluster();
  rig.intercept = ({ request }) => {
    if ((request as VoteRequest).next === undefined) return;
    rig.intercept = undefined;
    rig.down("witness");
  };
  await expect(name(witnessUrl)).rejects.toThrow(/tc_unavailable.*taking over/);
  await rig.clock.advance(15_000);
  expect([await voters(), await commits(rig)]).toEqual(["abc", true]);
});

describe("a change that a majority has accepted, and whose voters do not respond", () => {
  test("lets the current voters go on, and is finished when the others are back", async () => {
    const { rig, accept, voters, name } = await cluster();
    for (const server of ["d1", "e1"]) rig.abort(server);
    await Promise.all(["a1", "b1"].map(accept));
    await rig.clock.advance(15_000);
    await expect(name("b1")).rejects.toThrow(/unfinished change.*island-d.*island-e/);
    expect([await voters(), await commits(rig)]).toEqual(["abc", true]);
    await rig.run(rig.start("d1"));
    await rig.clock.advance(15_000);
    expect([await voters(), await commits(rig)]).toEqual(["ade", true]);
  });

  test("is overcome by a recovery that keeps every outcome", async () => {
    const { rig, config, accept, move, operator, name } = await cluster();
    await move("d1", "e1");
    await rig.untilConverged();
    await Promise.all(["a1", "b1"].map(accept));
    await rig.clock.advance(15_000);
    expect(JSON.stringify(rig.logs)).toContain("run `lockd tc recover`");
    const [decided, open] = [rig.txnId(), rig.txnId()];
    await stage(rig, "c1", open);
    expect(await decide(rig, "a1", decided, "commit")).toBe("commit");

    const islands = await operator();
    expect((await rig.run(islands.recover({}))).inDoubt).toEqual([open]);
    // While the operator thinks, none of the earlier voters may decide what is in doubt.
    for (const server of ["a1", "b1", "c1"]) {
      const standing = await rig.engine(server).islands.standing({});
      expect(standing.config?.epoch).toBe(config.epoch + 1);
    }
    await rig.run(islands.recover({ outcomes: [{ txnId: open, state: "commit" }] }));
    await rig.untilConverged();
    await rig.until(async () => (await shown(rig, "c1")) === open);
    expect(await decide(rig, "a1", decided, "rollback")).toBe("txn_conflict");
    await name("b1");
    expect(await commits(rig)).toBe(true);
  });
});

test("the least binding state is that of some majority, and a decided one is never lost", () => {
  // The state of each vote is the round in which it was accepted.
  const kinds: readonly Vote<number>[] = [
    noVote,
    ...[1, 2, 3].map((round) => {
      const ballot = ballotOf(round);
      return { promised: ballot, accepted: { ballot, state: round } };
    }),
  ];
  const all = kinds.flatMap((a) => kinds.flatMap((b) => kinds.map((c) => [a, b, c])));
  for (const votes of all) {
    const majorities = votes.map((_, without) => votes.toSpliced(without, 1));
    const states = majorities.map((majority) => highest(majority).accepted?.state ?? 0);
    expect(leastBinding(votes, 2) ?? 0).toBe(Math.min(...states));
    expect(majorities.map((majority) => leastBinding(majority, 2) ?? 0)).toEqual(states);
  }
});
