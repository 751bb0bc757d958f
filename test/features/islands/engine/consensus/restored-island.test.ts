/** An island that is restored from a backup while a distributed transaction is under way. */
import { describe, expect, test } from "vitest";
import {
  FrameReader,
  readHeader,
  readParts,
} from "../../../../../src/features/backup/engine/backup-format.ts";
import { restoreBackup } from "../../../../../src/features/backup/engine/restore-backup.ts";
import { hashOf, Islands } from "../../../../support/islands.ts";
import { countingRandom } from "../../../../support/test-engine.ts";
import { backupOf, inPieces, restored } from "../../../backup/engine/restored-store.ts";
import { decide, participant, roles, shown, stage, stateOrCode } from "./steps.ts";

const followed = "every known participant has followed";

/** Three islands and a transaction that has staged on the leader; `other` will be restored. */
async function cluster() {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
  const { leader, other } = await roles(fixture);
  const txnId = fixture.txnId();
  await stage(fixture, leader, txnId);
  const explain = (server: string) =>
    fixture.run(fixture.engine(server).transactions.explain({ txnId }));
  return { fixture, leader, other, txnId, explain };
}

/** Replaces the store of a stopped server, and starts the server again. */
async function restore(fixture: Islands, backup: Buffer, server: string) {
  const store = fixture.store(server);
  store.objects.clear();
  await fixture.clock.advance(2_000);
  const ports = { store, clock: fixture.clock, random: countingRandom() };
  const result = await restoreBackup(ports, inPieces(backup));
  await fixture.run(fixture.start(server));
  await fixture.untilConverged();
  return result;
}

async function listedIn(backup: Buffer): Promise<readonly string[] | undefined> {
  const frames = new FrameReader(inPieces(backup));
  await readHeader(frames);
  for await (const part of readParts(frames)) if (part.kind === "end") return part.end.undecided;
  return undefined;
}

describe("a backup with an undecided transaction", () => {
  test("names it, and so does the restore; local and decided ones are not named", async () => {
    const { fixture, other, txnId } = await cluster();
    const local = fixture.txnId();
    const decided = fixture.txnId();
    const engine = fixture.engine(other);
    const lease = await engine.acquire({ key: "own", owner: "x", txnId: local, txnLocal: true });
    await engine.update(lease, Buffer.from("{}"));
    await stage(fixture, other, decided, { key: "done" });
    await decide(fixture, other, decided, "commit");
    await stage(fixture, other, txnId);
    const backup = await backupOf(engine);
    expect(await listedIn(backup)).toEqual([txnId]);
    expect((await restored(backup)).result.undecided).toEqual([txnId]);
  });

  test("names it if the island has only a message of it", async () => {
    const { fixture, other, txnId } = await cluster();
    const request = { queue: "q", txnId, txnLocal: false };
    await fixture.run(fixture.engine(other).queues.enqueue(request, Buffer.from("m")));
    expect(await listedIn(await backupOf(fixture.engine(other)))).toEqual([txnId]);
  });

  test("names none on an island that is alone, and the restore decides it", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1"] });
    const txnId = fixture.txnId();
    await stage(fixture, "a1", txnId);
    const backup = await backupOf(fixture.engine("a1"));
    const { engine, result } = await restored(backup);
    expect([await listedIn(backup), result.undecided]).toEqual([[], []]);
    expect((await engine.transactions.decide({ txnId, state: "commit" })).state).toBe("rollback");
  });

  test("that the others commit: every island reports the true outcome, and the split", async () => {
    const { fixture, leader, other, txnId, explain } = await cluster();
    await stage(fixture, other, txnId);
    const backup = await backupOf(fixture.engine(other));
    fixture.abort(other);
    expect(await decide(fixture, leader, txnId, "commit")).toBe("txn_fanout_failed");
    await restore(fixture, backup, other);
    for (const server of fixture.running) {
      const txn = await explain(server);
      expect(txn).toMatchObject({ state: "commit", waitsFor: "an operator" });
      expect(txn.participants.filter(({ applied }) => !applied)).toMatchObject([
        participant(other),
      ]);
      expect(txn.story.join("\n")).toContain(`${hashOf(other)} has rollback; a restore rolled it`);
      expect(txn.story).not.toContain(followed);
    }
    const { transactions } = fixture.engine(other);
    const split = "is committed, but not on this island";
    await expect(fixture.run(transactions.decide({ txnId, state: "commit" }))).rejects.toThrow(
      split,
    );
    await expect(fixture.run(transactions.replay({ txnId }))).rejects.toThrow(split);
    await expect(fixture.run(transactions.decide({ txnId, state: "rollback" }))).rejects.toThrow(
      "already decided: commit",
    );
  });

  test("that is still open: a commit through the restored island rolls all back", async () => {
    const { fixture, leader, other, txnId, explain } = await cluster();
    await stage(fixture, other, txnId);
    const backup = await backupOf(fixture.engine(other));
    fixture.abort(other);
    await restore(fixture, backup, other);
    for (const server of [leader, other]) {
      const { state, story } = await explain(server);
      expect(state).toBe("pending");
      expect(story.at(-1)).toContain(`split unless it ends with \`lockd txn rollback ${txnId}\``);
    }
    expect(await decide(fixture, other, txnId, "commit")).toBe("txn_conflict");
    expect([await shown(fixture, leader), await shown(fixture, other)]).toEqual([
      undefined,
      undefined,
    ]);
    expect((await explain(leader)).story).toContain(followed);
  });
});

describe("a backup with a commit", () => {
  async function committed() {
    const made = await cluster();
    const { fixture, other, txnId } = made;
    await stage(fixture, other, txnId);
    expect(await decide(fixture, other, txnId, "commit")).toBe("commit");
    return { ...made, backup: await backupOf(fixture.engine(other)) };
  }

  test("the restored island confirms a repeated commit", async () => {
    const { fixture, other, txnId, backup, explain } = await committed();
    fixture.abort(other);
    await restore(fixture, backup, other);
    const again = fixture
      .engine(other)
      .transactions.decide({ txnId, state: "commit", txnLocal: false });
    expect(await stateOrCode(fixture, again)).toBe("commit");
    expect(await shown(fixture, other)).toBe(txnId);
    expect((await explain(other)).story).toContain(followed);
  });

  test("a commit that had not reached another island is sent to it after the restore", async () => {
    const { fixture, leader, other, txnId } = await cluster();
    await stage(fixture, other, txnId);
    fixture.abort(other);
    expect(await decide(fixture, leader, txnId, "commit")).toBe("txn_fanout_failed");
    const backup = await backupOf(fixture.engine(leader));
    fixture.abort(leader);
    await fixture.run(fixture.start(other));
    expect((await restore(fixture, backup, leader)).undecided).toEqual([]);
    const { transactions } = fixture.engine(leader);
    await fixture.until(async () => (await transactions.list({})).transactions.length === 0);
    expect([await shown(fixture, leader), await shown(fixture, other)]).toEqual([txnId, txnId]);
  });

  test("a restored store that is no island confirms a repeated commit", async () => {
    const { txnId, backup } = await committed();
    const { transactions } = (await restored(backup)).engine;
    expect((await transactions.decide({ txnId, state: "commit" })).state).toBe("commit");
    const late = transactions.decide({ txnId, state: "rollback" });
    await expect(late).rejects.toThrow("already decided: commit");
  });
});

describe("a backup from before the island took part", () => {
  async function outdated() {
    const made = await cluster();
    const backup = await backupOf(made.fixture.engine(made.other));
    await stage(made.fixture, made.other, made.txnId);
    return { ...made, backup };
  }

  test("explain does not count on a confirmation that the island has lost", async () => {
    const { fixture, leader, other, txnId, backup, explain } = await outdated();
    expect(await decide(fixture, leader, txnId, "commit")).toBe("commit");
    fixture.abort(other);
    await restore(fixture, backup, other);
    const { story } = await explain(leader);
    expect(story.at(-1)).toMatch(new RegExp(`${hashOf(other)} has no record of it: .* restored`));
  });

  test("explain does not say that a commit was applied to changes that are gone", async () => {
    const { fixture, leader, other, txnId, backup, explain } = await outdated();
    fixture.abort(other);
    await restore(fixture, backup, other);
    expect(await decide(fixture, leader, txnId, "commit")).toBe("commit");
    expect(await shown(fixture, other)).toBeUndefined();
    const { story } = await explain(leader);
    expect(story.join("\n")).toMatch(/has recorded commit, but was restored from a backup of/);
    expect(story.at(-1)).toBe(`check the keys on island ${hashOf(other)}, which was restored`);
  });
});
