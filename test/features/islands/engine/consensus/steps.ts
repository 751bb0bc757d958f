/** The steps that the tests of distributed transactions share. */
import type { AcquireResult } from "../../../../../src/api/lockd.ts";
import { hashOf, type Islands } from "../../../../support/islands.ts";

/** Leases a key under the transaction, and stages `{"by":txnId}` in it. */
export async function stage(
  fixture: Islands,
  server: string,
  txnId: string,
  { key = "k", ttlSeconds = 300 } = {},
): Promise<AcquireResult> {
  const engine = fixture.engine(server);
  const request = { key, owner: "test", txnId, ttlSeconds, txnLocal: false, blockSeconds: -1 };
  const lease = await fixture.run(engine.acquire(request));
  await fixture.run(engine.update(lease, Buffer.from(JSON.stringify({ by: txnId }))));
  return lease;
}

/** The transaction whose change the key shows; "held" while it has staged changes. */
export async function shown(
  fixture: Islands,
  server: string,
  key = "k",
): Promise<string | undefined> {
  const engine = fixture.engine(server);
  if ((await engine.status({ key })).staged) return "held";
  const got = await engine.get({ key, public: true });
  return got.exists ? JSON.parse(Buffer.from(got.body as Uint8Array).toString()).by : undefined;
}

/** The state that the server returns, or the code of its error. */
export function decide(
  fixture: Islands,
  server: string,
  txnId: string,
  state: string,
): Promise<string> {
  return stateOrCode(fixture, fixture.engine(server).transactions.decide({ txnId, state }));
}

export function stateOrCode(
  fixture: Islands,
  call: Promise<{ readonly state: string }>,
): Promise<string> {
  return fixture.run(call).then(
    ({ state }) => state,
    (error: { code?: string }) => error.code ?? Promise.reject(error),
  );
}

export function participant(server: string, key = "k") {
  return { namespace: "default", key, backendHash: hashOf(server) };
}

/** The first island's server that leads, and one of the other island. */
export async function roles(fixture: Islands): Promise<{ leader: string; other: string }> {
  const leader = await fixture.elected();
  const other = fixture.running.find((name) => hashOf(name) !== hashOf(leader)) ?? "";
  return { leader, other };
}
