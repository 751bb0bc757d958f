/** A retention locks older releases out of the whole store, so it needs rights in all of it. */
import { afterAll, expect, test } from "vitest";
import type { SetNamespaceConfigRequest } from "../../src/api/queries.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import type { Store } from "../../src/ports/store.ts";
import { credentialsIn } from "../../src/security/client-credentials.ts";
import { TestCa } from "../support/certificates.ts";
import { startRealServer } from "../support/real-server.ts";

const ca = await TestCa.make();
let store: Store;
const served = await startRealServer({
  tls: { server: await ca.server() },
  around: (opened) => (store = opened),
});
afterAll(() => served.stop());

type Rights = Parameters<TestCa["client"]>[0];

async function set(rights: Rights, wire: "never" | "first", request: SetNamespaceConfigRequest) {
  const credentials = credentialsIn((await ca.client(rights)).pem, "bundle");
  const lockd = new HttpLockd({ endpoints: served.url, credentials, wire });
  return await lockd.queries.setNamespaceConfig(request).finally(() => lockd.close());
}

const refusal = { code: "namespace_forbidden", message: expect.stringContaining("all namespaces") };
const wires = ["never", "first"] as const;

test.each(wires)("without ALL=rw it changes nothing (WebSocket: %s)", async (wire) => {
  const before = await store.list("", { limit: 100 });
  const request = { namespace: "n", retentionSeconds: 60, keys: "exact" };
  const tooFew: Rights[] = [{ n: "rw" }, { n: "rw", ALL: "r" }, { n: "rw", ALL: "w" }];
  for (const rights of tooFew) {
    await expect(set(rights, wire, request)).rejects.toMatchObject(refusal);
  }
  expect(await store.list("", { limit: 100 })).toEqual(before);
});

test.each(wires)(
  "a team may keep it or turn it off, not change it (WebSocket: %s)",
  async (wire) => {
    const namespace = "team";
    const asTeam = (retentionSeconds: number) =>
      set({ team: "rw" }, wire, { namespace, retentionSeconds, query: { fallbackEngine: "scan" } });
    await set({ ALL: "rw" }, wire, { namespace, retentionSeconds: 60 });
    expect(await asTeam(60)).toMatchObject({ retentionSeconds: 60, fallbackEngine: "scan" });
    await expect(asTeam(1)).rejects.toMatchObject(refusal);
    expect((await asTeam(0)).retentionSeconds).toBeUndefined();
    await expect(asTeam(60)).rejects.toMatchObject(refusal);
  },
);
