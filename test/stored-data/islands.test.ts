/** Two islands of every release go on from a crash in the middle of a commit, at new addresses. */
import { expect, test } from "vitest";
import { Islands } from "../support/islands.ts";
import { releasesWith } from "./archives.ts";
import { readNotes } from "./fixture.ts";
import type { IslandNotes } from "./make/islands.ts";
import { recordsOf, unpacked } from "./opened.ts";
import { stateOf } from "./samples/sample.ts";

const servers = ["a1", "b1"];

test.each(releasesWith("islands"))("%s", async (release) => {
  const folder = unpacked(release, "islands");
  const { madeAtMs, config, backendHashes, txnIds } = readNotes<IslandNotes>(folder);
  // A store that finds itself in another place is a copy, and has no vote.
  const places = new Map<string, { place: string }>();
  const islands = new Islands({
    servers,
    island: (name) => places.get(name) ?? {},
    hash: (name) => backendHashes[servers.indexOf(name)] ?? "",
  });
  await islands.clock.advance(madeAtMs + 60_000 - islands.clock.wallMs());
  for (const [at, name] of servers.entries()) {
    const records = await recordsOf(`disk://${folder}/${at}`);
    const acceptor = records.find((record) => record.name === ".lockd/tc/store")?.bytes ?? [];
    places.set(name, { place: JSON.parse(Buffer.from(acceptor).toString("utf8", 8)).v.place });
    const steps = records.map(
      (record) => ({ ...record, kind: "put", when: { kind: "absent" } }) as const,
    );
    await islands.store(name).apply(steps);
  }
  await islands.run(Promise.all(servers.map((name) => islands.start(name))));
  await islands.elected();
  const [a, b] = [islands.engine("a1"), islands.engine("b1")];
  const states = (key: string) => islands.run(Promise.all([stateOf(a, key), stateOf(b, key)]));

  for (const { islands: calls } of [a, b]) {
    const { clusterId, voters } = config;
    expect((await islands.run(calls.status({}))).config).toMatchObject({ clusterId, voters });
  }
  expect(await states("finished")).toEqual(["finished", "finished"]);
  // Only the stored vote keeps this rollback from splitting the transaction.
  const late = b.transactions.decide({ txnId: txnIds.decided, state: "rollback" });
  const outcome = await islands.run(
    late.then(
      ({ state }) => state,
      ({ code }) => code,
    ),
  );
  expect(["commit", "txn_conflict"]).toContain(outcome);
  await islands.until(async () => (await stateOf(a, "decided")) && (await stateOf(b, "decided")));
  expect(await states("decided")).toEqual(["decided", "decided"]);

  expect(await states("undecided")).toEqual([undefined, undefined]);
  const key = "undecided";
  const participants = backendHashes.map((backendHash) => ({
    namespace: "default",
    key,
    backendHash,
  }));
  await islands.run(
    a.transactions.decide({ txnId: txnIds.undecided, state: "commit", participants }),
  );
  expect(await states("undecided")).toEqual(["undecided", "undecided"]);
});
