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
  const fixture = await Islands.bootstrapped({
    servers,
    island: (name) => ({ place: moves.get(name) ?? name }),
  });
  const standingOf = (server: string) => fixture.engine(server).islands.standing({});
  const operator = async () => fixture.engine(await fixture.elected()).islands;
  const holderOf = (name: string) =>
    name === witnessUrl ? { store: name } : { backendHash: hashOf(name) };
  const name = async (...names: readonly string[]) =>
    fixture.run((await operator()).nameVoters({ voters: names.map(holderOf) }));
  const { config } = await name(...voters);
  await fixture.untilConverged();
  const wanted = ["a1", "d1", "e1"].map(async (server) => ({
    ...holderOf(server),
    storeId: (await standingOf(server)).storeId,
  }));
  const next = successor(config, { voters: await Promise.all(wanted) });
  const send = async (server: string, proposal: VoteRequest["next"]) => {
    const request = { storeId: (await standingOf(server)).storeId, epoch: config.epoch };
    return fixture.engine(server).islands.vote({ ...request, next: proposal });
  };
  return {
    fixture,
    config,
    name,
    operator,
    promise: (server: string) => send(server, { ballot: ballotOf(1) }),
    accept: (server: string) => send(server, { ballot: ballotOf(1), state: next }),
    epoch: async () => (await standingOf("a1")).config?.epoch,
    voters: async () =>
      (await standingOf("a1")).config?.voters
        .map(({ backendHash }) => backendHash?.at(-1))
        .join(""),
    async move(...names: readonly string[]): Promise<void> {
      for (const server of names) fixture.abort(server);
      for (const server of names) moves.set(server, "elsewhere");
      await fixture.run(Promise.all(names.map((server) => fixture.start(server))));
    },
  };
}

async function commits(fixture: Islands): Promise<boolean> {
  await fixture.elected();
  return (await decide(fixture, "a1", fixture.txnId(), "commit")) === "commit";
}

describe("a change that its proposer has given up", () => {
  test("is finished without an operator if a majority has accepted it", async () => {
    const { fixture, accept, voters, move } = await cluster();
    await Promise.all(["a1", "b1"].map(accept));
    await fixture.clock.advance(15_000);
    expect(await voters()).toBe("ade");
    for (const server of ["d1", "e1"]) {
      await move(server);
      await fixture.untilConverged();
    }
    expect(await commits(fixture)).toBe(true);
  });

  test("is closed if it has only promises, so that a late proposal is refused", async () => {
    const { fixture, promise, accept, voters } = await cluster();
    await Promise.all(["b1", "c1"].map(promise));
    await fixture.clock.advance(15_000);
    await expect(accept("b1")).rejects.toThrow("tc_voters_changed");
    expect(await voters()).toBe("abc");
  });

  test("is dropped if only a minority has accepted it and its stores were moved", async () => {
    const { fixture, config, accept, voters, epoch, move, name } = await cluster();
    await move("d1", "e1");
    await fixture.untilConverged();
    await accept("a1");
    // The first promises to arrive include the one that names the moved stores.
    for (const server of servers) fixture.delay("c1", server, 100);
    await name("b1");
    expect([await voters(), await epoch()]).toEqual(["b", config.epoch + 1]);
    expect(await commits(fixture)).toBe(true);
  });

  test("does not outlive the response to an operator who names the current voters", async () => {
    const { fixture, accept, voters, name } = await cluster();
    await Promise.all(["a1", "b1"].map(accept));
    await expect(name("a1", "b1", "c1")).rejects.toThrow("another change of the voters came first");
    await name("a1", "b1", "c1");
    await fixture.clock.advance(15_000);
    expect(await voters()).toBe("abc");
  });
});

test("new voters that are lost while the promises are gathered do not get the vote", async () => {
  const { fixture, voters, name } = await cluster();
  fixture.intercept = ({ request }) => {
    if ((request as VoteRequest).next === undefined) return;
    fixture.intercept = undefined;
    fixture.down("witness");
  };
  await expect(name(witnessUrl)).rejects.toThrow(/tc_unavailable.*taking over/);
  await fixture.clock.advance(15_000);
  expect([await voters(), await commits(fixture)]).toEqual(["abc", true]);
});

describe("a change that a majority has accepted, and whose voters do not respond", () => {
  test("lets the current voters go on, and is finished when the others are back", async () => {
    const { fixture, accept, voters, name } = await cluster();
    for (const server of ["d1", "e1"]) fixture.abort(server);
    await Promise.all(["a1", "b1"].map(accept));
    await fixture.clock.advance(15_000);
    await expect(name("b1")).rejects.toThrow(/unfinished change.*island-d.*island-e/);
    expect([await voters(), await commits(fixture)]).toEqual(["abc", true]);
    await fixture.run(fixture.start("d1"));
    await fixture.clock.advance(15_000);
    expect([await voters(), await commits(fixture)]).toEqual(["ade", true]);
  });

  test("is overcome by a recovery that keeps every outcome", async () => {
    const { fixture, config, accept, move, operator, name } = await cluster();
    await move("d1", "e1");
    await fixture.untilConverged();
    await Promise.all(["a1", "b1"].map(accept));
    await fixture.clock.advance(15_000);
    expect(JSON.stringify(fixture.logs)).toContain("run `lockd tc recover`");
    const decided = fixture.txnId();
    const open = fixture.txnId();
    await stage(fixture, "c1", open);
    expect(await decide(fixture, "a1", decided, "commit")).toBe("commit");

    const islands = await operator();
    expect((await fixture.run(islands.recover({}))).inDoubt).toEqual([open]);
    // While the operator thinks, none of the earlier voters may decide what is in doubt.
    for (const server of ["a1", "b1", "c1"]) {
      const standing = await fixture.engine(server).islands.standing({});
      expect(standing.config?.epoch).toBe(config.epoch + 1);
    }
    await fixture.run(islands.recover({ outcomes: [{ txnId: open, state: "commit" }] }));
    await fixture.untilConverged();
    await fixture.until(async () => (await shown(fixture, "c1")) === open);
    expect(await decide(fixture, "a1", decided, "rollback")).toBe("txn_conflict");
    await name("b1");
    expect(await commits(fixture)).toBe(true);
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
