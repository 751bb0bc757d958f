import { sessionFixture } from "./session-fixture.ts";

/** A client whose key `k` has this state, and the messages of its warnings. */
export async function warningFixture(state: string) {
  const warnings: unknown[] = [];
  const warn = (_event: string, fields?: object) => void warnings.push(Object(fields).message);
  const { client } = sessionFixture({ logger: { debug() {}, warn } });
  await client.withLease("k", (lease) => lease.update(state));
  return { client, warnings };
}
