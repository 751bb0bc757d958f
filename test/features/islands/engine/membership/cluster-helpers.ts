/** Helpers that the membership tests share. */
import { hashOf, type Islands, nameOf } from "../../../../support/islands.ts";

export const three = ["a1", "b1", "c1"];

/** The members as each of these servers lists them. */
export async function lists(fixture: Islands, among = fixture.running): Promise<readonly string[]> {
  const all = await Promise.all(among.map((name) => fixture.node(name).members()));
  return all.map(({ endpoints }) => endpoints.map(nameOf).join(" "));
}

export function termOf(fixture: Islands, name: string): number {
  return fixture.node(name).liveLeader()?.term ?? 0;
}

export function eventsOf(fixture: Islands, event: string, server?: string) {
  return fixture.logs.filter(
    (line) => line.event === event && line.server === (server ?? line.server),
  );
}

/** Stages a state under the key "k" of each server's island; returns the call that commits them. */
export async function staged(fixture: Islands, names: readonly string[]) {
  const txnId = fixture.txnId();
  for (const name of names) {
    const engine = fixture.engine(name);
    const lease = await fixture.run(
      engine.acquire({ key: "k", owner: "w", txnId, txnLocal: false }),
    );
    await fixture.run(engine.update({ ...lease, key: "k" }, Buffer.from(`{"on":"${name}"}`)));
  }
  const participants = names.map((name) => ({
    namespace: "default",
    key: "k",
    backendHash: hashOf(name),
  }));
  const request = { txnId, state: "commit", participants };
  return {
    txnId,
    commitOn: (name: string) => fixture.run(fixture.engine(name).transactions.decide(request)),
  };
}

/** The versions of "k" that anybody can read. */
export function versions(fixture: Islands, names: readonly string[]): Promise<readonly number[]> {
  return Promise.all(
    names.map(async (name) => (await fixture.engine(name).describe({ key: "k" })).version ?? 0),
  );
}
