/** The call `replace`, and the library's `modify` on top of it. */
import { randomUUID } from "node:crypto";
import type { ReplaceRequest } from "../../src/api/keys.ts";
import { clientOver } from "../../src/client/client.ts";
import type { LockdClient } from "../../src/client/types.ts";
import {
  addressOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  refusal,
  sha256,
  test,
} from "./lockd-suite.ts";
import { ChangeReader } from "./observation-cases.ts";

/** A request that makes version `ifVersion + 1`, where each version's state is its number. */
function next(key: string, ifVersion: number): ReplaceRequest {
  const ifStateEtag = ifVersion === 0 ? undefined : sha256(String(ifVersion));
  return { key, id: randomUUID(), ifVersion, ifStateEtag, state: String(ifVersion + 1) };
}

export function replaceCases(fixture: LockdFixture): void {
  test("replace: commits, raises the token, and leaves the key free", async () => {
    const key = freshKey();
    await fixture.commit(key, 1);
    const result = await fixture.lockd.replace(next(key, 1));
    expect(result).toEqual({ outcome: "replaced", version: 2, stateEtag: sha256("2") });
    expect(await fixture.publicText(key)).toBe("2");
    expect(await fixture.acquire({ key })).toMatchObject({ version: 2, fencingToken: 3 });
  });

  test("replace: both the version and the etag must match", async () => {
    const key = freshKey();
    await fixture.commit(key, 1);
    for (const wrong of [{ ifVersion: 2 }, { ifStateEtag: sha256("0") }, { ifStateEtag: "" }]) {
      const result = await fixture.lockd.replace({ ...next(key, 1), ...wrong });
      expect(result).toEqual({
        outcome: "changed",
        version: 1,
        stateEtag: sha256("1"),
        state: "1",
      });
    }
  });

  test("replace: a repeat gets the first response, also when the key is held by then", async () => {
    const request = next(freshKey(), 0);
    const first = await fixture.lockd.replace(request);
    await fixture.acquire({ key: request.key });
    expect(await fixture.lockd.replace({ ...request, repeat: true })).toEqual(first);
    const other = await fixture.lockd.replace({ ...request, id: randomUUID() });
    expect(other).toMatchObject({ outcome: "needs_lease", version: 1 });
    expect(other.knownForMs).toBeUndefined();
  });

  test("replace: only the holder may, and that ends its lease", async () => {
    const { key, leaseId } = await fixture.acquire();
    const { outcome } = await fixture.lockd.replace({ ...next(key, 0), leaseId: "another" });
    expect(outcome).toBe("needs_lease");
    await fixture.lockd.replace({ ...next(key, 0), leaseId });
    const status = await fixture.lockd.status({ key });
    expect(status).toMatchObject({ held: false, version: 1, fencingToken: 1 });
  });

  test("replace: a lease with staged changes keeps them", async () => {
    const lease = addressOf(await fixture.acquire());
    await fixture.lockd.update(lease, json(7));
    const result = await fixture.lockd.replace({ ...next(lease.key, 0), leaseId: lease.leaseId });
    expect(result.outcome).toBe("needs_lease");
    expect(await fixture.leasedText(lease)).toBe("7");
  });

  test.for<[Partial<ReplaceRequest>, string]>([
    [{ id: "short" }, "invalid_idempotency_key"],
    [{ id: `"${"a".repeat(20)}` }, "invalid_idempotency_key"],
    [{ state: "{" }, "invalid_body"],
    [{ state: "" }, "invalid_body"],
    [{ key: "a//b" }, "invalid_key"],
    [{ key: "" }, "missing_key"],
    [{ namespace: ".x" }, "invalid_namespace"],
  ])("replace: %j is refused with %s", async ([wrong, code]) => {
    const key = freshKey();
    expect(await refusal(fixture.lockd.replace({ ...next(key, 0), ...wrong }))).toBe(code);
    expect(await fixture.publicText(key)).toBeUndefined();
  });
}

export function modifyCases(fixture: LockdFixture): void {
  const newClient = (): LockdClient => clientOver(() => fixture.lockd, {});
  const count = (client: LockdClient, key: string, namespace?: string) =>
    client.modify(key, ({ n } = { n: 0 }) => ({ n: n + 1 }), { namespace });
  /** A renewal has only 5 s, so on a slow store a lease must last without one. */
  const longLease = { ttlMs: 600_000 };

  test("modify: each call of several clients counts once, also beside withLease", async () => {
    const key = freshKey();
    const underLease = newClient().withLease(key, longLease, async (lease) => {
      const { n } = await lease.loadOr({ n: 0 });
      await lease.save({ n: n + 1 });
      return { n: n + 1 };
    });
    const clients = [newClient(), newClient(), newClient()];
    const calls = [...clients, ...clients].map((client) => count(client, key));
    const results = await Promise.all([underLease, ...calls]);
    expect(results.map(({ n }) => n).sort()).toEqual([1, 2, 3, 4, 5, 6, 7]);
  });

  test("modify: a state may be null, large, small again, and removed", async () => {
    const client = newClient();
    const key = freshKey();
    let before: unknown;
    const long = ["x".repeat(8_000), "é".repeat(4_095), "é".repeat(4_096), "x".repeat(70_000)];
    for (const state of [null, ...long, 0, ""]) {
      for (const one of [client, newClient()]) {
        expect(await one.modify(key, (seen) => (seen === before ? state : "wrong"))).toBe(state);
        before = state;
      }
    }
    await client.withLease(key, longLease, (lease) => lease.remove());
    expect(await count(newClient(), key)).toEqual({ n: 1 });
    expect((await client.describe(key)).version).toBe(16);
  });

  test("modify: attachments stay, and so does the hiding from queries", async () => {
    const client = newClient();
    const key = freshKey();
    await client.withLease(key, longLease, async (lease) => {
      await lease.save({ n: 1 }, { queryHidden: true });
      await lease.attachments.attach({ name: "a", body: "text" });
    });
    await count(client, key);
    expect((await fixture.lockd.describe({ key })).metadata).toEqual({ queryHidden: true });
    const attachment = await client.publicAttachments(key).retrieve({ name: "a" });
    expect(await attachment.text()).toBe("text");
  });

  test("modify: an exact namespace keeps the case of its keys", async () => {
    const client = newClient();
    const namespace = freshKey("n").replace("/", "-");
    await fixture.lockd.queries.setNamespaceConfig({ namespace, keys: "exact" });
    for (const key of ["Ann", "ann", "Ann", "Ann"]) await count(client, key, namespace);
    expect(await client.load("Ann", { namespace })).toEqual({ n: 3 });
    expect(await client.load("ann", { namespace })).toEqual({ n: 1 });
  });
}

export function observedModifyCases(fixture: LockdFixture): void {
  test("modify: queries and change streams see the commit", async () => {
    const key = freshKey();
    const namespace = freshKey("n").replace("/", "-");
    const client = clientOver(() => fixture.lockd, {});
    const reader = await ChangeReader.ready(fixture, { namespace, key });
    await client.modify(key, () => ({ n: 1 }), { namespace });
    await reader.until((events) => events.some(({ kind }) => kind === "state_committed"));
    await reader.stop();
    const found = await client.query({ namespace, lql: "/n=1", refresh: "wait_for" });
    expect(found.keys).toEqual([key]);
  });
}
