/** Mutate. */

import { randomBytes } from "node:crypto";
import type { LeaseAddress, MutateRequest } from "../../src/api/keys.ts";
import { systemRandom } from "../../src/platform/random.ts";
import {
  addressOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  longAgo,
  refusal,
  sha256,
  test,
} from "./lockd-suite.ts";

/** A lease whose holder sees `document`; none for undefined. */
async function holding(
  fixture: LockdFixture,
  document?: string,
): Promise<LeaseAddress & { key: string }> {
  const lease = addressOf(await fixture.acquire());
  if (document !== undefined) await fixture.lockd.update(lease, json(document));
  return lease;
}

async function after(fixture: LockdFixture, document: string, mutations: string[]) {
  const lease = await holding(fixture, document);
  await fixture.lockd.mutate({ ...lease, mutations });
  return await fixture.leasedText(lease);
}

export function mutateCases(fixture: LockdFixture): void {
  test("staged for the holder, published by release", async () => {
    const lease = await holding(fixture);
    const result = await fixture.lockd.mutate({ ...lease, mutations: ["/a/b=1"] });
    const text = '{"a":{"b":1}}';
    expect(result).toEqual({
      newVersion: 1,
      newStateEtag: sha256(text),
      bytes: text.length,
      metadata: {},
      fencingToken: 1,
      released: false,
      counters: {
        candidatesSeen: 1,
        candidatesWritten: 1,
        bytesRead: 2,
        bytesWritten: text.length,
        bytesCaptured: 0,
        spillCount: 0,
        spillBytes: 0,
      },
    });
    expect(await fixture.leasedText(lease)).toBe(text);
    expect(await fixture.publicText(lease.key)).toBeUndefined();
    await fixture.lockd.release(lease);
    expect(await fixture.publicText(lease.key)).toBe(text);
  });

  test.each([
    ['{"c":1}', ["/c++", "/c=+2"], '{"c":4}'],
    ['{"t":[1,2]}', ["rm:/t/0"], '{"t":[null,2]}'],
    ['{"a":1}', ["rm:/nope"], '{"a":1}'],
    ["{}", ['/note="C++"'], '{"note":"C++"}'],
    ['{"w":5}', ['/v="42"', "/w=-2", '/x="-2"'], '{"w":3,"v":42,"x":-2}'],
    ['{"a":1}', ["/s{/n=1,rm:/m}"], '{"a":1,"s":{"n":1}}'],
    ['{"big":9007199254740993,"n":1.10}', ["/big=+1"], '{"big":9007199254740994,"n":1.10}'],
    ['{"c":0.1}', ["/c=+0.2"], '{"c":0.3}'],
    ['{"t":[{"x":1},{"y":2}]}', ["/t[]/x=9"], '{"t":[{"x":9},{"y":2}]}'],
    ['{"t":[]}', ["/t/k=5"], '{"t":{"k":5}}'],
    ["{}", ["time:/t=2025-01-02T03:04:05+02:00"], '{"t":"2025-01-02T01:04:05Z"}'],
  ])("%s %j", async (document, mutations, changed) => {
    expect(await after(fixture, document, mutations)).toBe(changed);
  });

  test.each([
    ["a step on no number", ['/b="set"', "/c++"], "invalid_body"],
    ["no operator", ["/a=1", "/b"], "invalid_mutations"],
    ["files", ["file:/p=/etc/hostname"], "invalid_mutations"],
    ["a prefix before a block", ["rm:/s{/a}"], "invalid_mutations"],
    ["nothing", [], "invalid_body"],
    ["only blanks", [" "], "invalid_body"],
  ])("%s is refused and changes nothing", async (_name, mutations, code) => {
    const lease = await holding(fixture, '{"c":"x"}');
    expect(await refusal(fixture.lockd.mutate({ ...lease, mutations }))).toBe(code);
    expect(await fixture.leasedText(lease)).toBe('{"c":"x"}');
    const fresh = await holding(fixture);
    expect(await refusal(fixture.lockd.mutate({ ...fresh, mutations: ["/a"] }))).toMatch(
      /^invalid_/,
    );
    expect((await fixture.lockd.status({ key: fresh.key })).staged).toBe(false);
  });

  test.each(["[1,2]", "5", '"x"', "null"])("a non-object state %s fails", async (document) => {
    const lease = await holding(fixture, document);
    const refused = fixture.lockd.mutate({ ...lease, mutations: ["/a=1"] });
    expect(await refusal(refused)).toBe("invalid_body");
    expect(await fixture.leasedText(lease)).toBe(document);
  });

  test("NOW is the time of the request, one for all", async () => {
    const lease = await holding(fixture);
    await fixture.lockd.mutate({ ...lease, mutations: ["time:/t=NOW", "time:/u=now"] });
    const { t, u } = JSON.parse((await fixture.leasedText(lease)) ?? "");
    expect(t).toBe(u);
    expect(t).toMatch(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d*[1-9])?Z$/);
    expect(Math.abs(Date.parse(t) - Date.now())).toBeLessThan(60_000);
  });

  test("a mutation that changes nothing still makes a new version", async () => {
    const key = freshKey();
    await fixture.commit(key, { a: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    const { newVersion } = await fixture.lockd.mutate({ ...lease, mutations: ["/.../x=1"] });
    expect(newVersion).toBe(2);
    await fixture.lockd.release(lease);
    expect(await fixture.lockd.get({ key, public: true })).toMatchObject({ version: 2 });
    expect(await fixture.publicText(key)).toBe('{"a":1}');
  });

  test("the lease is needed", async ({ expect }) => {
    const lease = await holding(fixture);
    const mutate = (change: Partial<MutateRequest>) =>
      fixture.lockd.mutate({ ...lease, mutations: ["/a=1"], ...change });
    const refused = async (change: Partial<MutateRequest>, code: string) => {
      await expect(mutate(change)).rejects.toMatchObject({ code });
    };
    await refused({ txnId: undefined }, "missing_txn");
    await refused({ fencingToken: 99 }, "fencing_mismatch");
    await refused({ leaseId: longAgo }, "lease_required");
    await refused({ txnId: longAgo }, "txn_mismatch");
    await refused({ key: undefined, mutations: [] }, "missing_key");
    await refused({ leaseId: undefined, mutations: [] }, "invalid_body");
    await refused({ leaseId: undefined, mutations: ["bad"] }, "missing_lease");
    await refused({ fencingToken: "x", mutations: ["bad"] }, "invalid_fencing_token");
    await refused({ ifVersion: "x", mutations: ["bad"] }, "invalid_version");
    await refused({ queryHidden: "x", mutations: ["bad"] }, "invalid_metadata");
    await refused({ key: "a//b", mutations: ["bad"] }, "invalid_mutations");
    await refused({ fencingToken: 99, mutations: ["/a/b++", "/a++"] }, "fencing_mismatch");
  });

  test("conditions are checked after the evaluation", async ({ expect }) => {
    const key = freshKey();
    await fixture.commit(key, { n: "x" });
    const lease = addressOf(await fixture.acquire({ key }));
    const mutate = (change: object) =>
      fixture.lockd.mutate({ ...lease, mutations: ["/m=1"], ...change });
    await expect(mutate({ ifStateEtag: "stale" })).rejects.toMatchObject({
      code: "etag_mismatch",
      currentEtag: sha256('{"n":"x"}'),
    });
    await expect(mutate({ ifVersion: 7, ifStateEtag: "stale" })).rejects.toMatchObject({
      code: "version_conflict",
      currentVersion: 1,
    });
    await expect(mutate({ ifVersion: 7, mutations: ["/n++"] })).rejects.toMatchObject({
      code: "invalid_body",
    });
    expect(await fixture.leasedText(lease)).toBe('{"n":"x"}');
    await mutate({ ifVersion: 1, ifStateEtag: sha256('{"n":"x"}') });
    expect(await fixture.leasedText(lease)).toBe('{"n":"x","m":1}');
  });

  test("the second sees the first, one commit publishes both", async () => {
    const lease = await holding(fixture);
    await fixture.lockd.mutate({ ...lease, mutations: ["/n=1"] });
    const { newVersion } = await fixture.lockd.mutate({ ...lease, mutations: ["/n++"] });
    expect(newVersion).toBe(1);
    await fixture.lockd.release(lease);
    expect(await fixture.publicText(lease.key)).toBe('{"n":2}');
  });
}

export function mutateRaceCases(fixture: LockdFixture): void {
  test("after a staged removal it begins with an empty object", async () => {
    const key = freshKey();
    await fixture.commit(key, { old: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.remove(lease);
    await fixture.lockd.mutate({ ...lease, mutations: ["/a=1"] });
    await fixture.lockd.release(lease);
    expect(await fixture.publicText(key)).toBe('{"a":1}');
  });

  test("metadata goes with it, and a fused commit", async ({ expect }) => {
    const lease = await holding(fixture);
    const request = { ...lease, mutations: ["/a=1"], queryHidden: true };
    const result = await fixture.lockd.mutate({ ...request, release: "commit" });
    expect(result).toMatchObject({ released: true, metadata: { queryHidden: true } });
    expect(await fixture.publicText(lease.key)).toBe('{"a":1}');
    expect((await fixture.lockd.describe({ key: lease.key })).metadata).toEqual({
      queryHidden: true,
    });
    expect((await fixture.lockd.status({ key: lease.key })).held).toBe(false);
    await expect(fixture.lockd.mutate(request)).rejects.toMatchObject({ code: "lease_required" });
  });

  test("concurrent increments under one lease all count", async () => {
    const lease = await holding(fixture, '{"n":0}');
    const steps = Array.from({ length: 60 }, () =>
      fixture.lockd.mutate({ ...lease, mutations: ["/n++"] }),
    );
    await Promise.all(steps);
    expect(await fixture.leasedText(lease)).toBe('{"n":60}');
  });

  test("large states grow, shrink and keep their bytes", async ({ expect }) => {
    const note = randomBytes(90_000).toString("base64");
    const lease = await holding(fixture, `{"n":1,"note":"${note}","list":[1.0,2e5]}`);
    const { counters } = await fixture.lockd.mutate({ ...lease, mutations: ["/n++", "/new=x"] });
    expect(counters.bytesRead).toBe(note.length + 34);
    expect(await fixture.leasedText(lease)).toBe(
      `{"n":2,"note":"${note}","list":[1.0,2e5],"new":"x"}`,
    );
    for (const destructive of ["/list/2/x=1", "/list/-=1", "/list/k/x=1", "/n=+-5"]) {
      const sent = fixture.lockd.mutate({ ...lease, mutations: ["/n++", destructive] });
      await expect(sent).rejects.toMatchObject({ code: "invalid_body" });
    }
    await fixture.lockd.mutate({ ...lease, mutations: ["/list/1++", "/list=0", "/list/k/x=1"] });
    expect(await fixture.leasedText(lease)).toBe(
      `{"n":2,"note":"${note}","list":{"k":{"x":1}},"new":"x"}`,
    );
    const refused = fixture.lockd.mutate({ ...lease, mutations: ["/n++", "/note++"] });
    await expect(refused).rejects.toMatchObject({ code: "invalid_body" });
    await fixture.lockd.mutate({ ...lease, mutations: ["rm:/note"] });
    await fixture.lockd.release(lease);
    expect(await fixture.publicText(lease.key)).toBe('{"n":2,"list":{"k":{"x":1}},"new":"x"}');
  });
}

export function txnMutateCases(fixture: LockdFixture): void {
  test("mutations and metadata take part like states", async () => {
    const txnId = systemRandom().xid();
    const a = await fixture.acquire({ txnId });
    const b = await fixture.acquire({ txnId });
    await fixture.lockd.mutate({ ...addressOf(a), mutations: ["/n=3"] });
    await fixture.lockd.updateMetadata({ ...addressOf(b), queryHidden: true });
    const { participants } = await fixture.lockd.transactions.explain({ txnId });
    expect(participants.map(({ key }) => key).sort()).toEqual([a.key, b.key].sort());
    await fixture.lockd.release(addressOf(b));
    expect(await fixture.publicText(a.key)).toBe('{"n":3}');
    expect((await fixture.lockd.describe({ key: b.key })).metadata).toEqual({ queryHidden: true });
  });
}
