import { afterAll, beforeAll, expect, test } from "vitest";
import { HttpLockd } from "../../../../src/client/transports/http/http-lockd.ts";
import { allStoredKeys } from "../../../../src/features/query/cli/stored-keys.ts";
import { createClient, ForbiddenError } from "../../../../src/index.ts";
import type { Perm } from "../../../../src/security/claims.ts";
import { namedCredentials } from "../../../../src/security/client-credentials.ts";
import { TestCa } from "../../../support/certificates.ts";
import { startRealServer } from "../../../support/real-server.ts";

const ca = await TestCa.make();
const server = await startRealServer({ tls: { server: await ca.server() } });
afterAll(() => server.stop());

/** Exactly one page, which is followed by keys that have the same prefix in lower case. */
const fullPage = Array.from({ length: 1_000 }, (_, at) => `Ab/${1_000 + at}`);

beforeAll(async () => {
  const bundlePem = (await ca.client({ ALL: "rw" })).pem;
  await using admin = createClient({ endpoints: server.url, bundlePem });
  await admin.updateNamespaceConfig({ keys: "exact" }, { namespace: "exact" });
  const save = (namespace: string, keys: readonly string[]) =>
    Promise.all(keys.map((key) => admin.modify(key, () => 1, { namespace })));
  await save("exact", [...fullPage, "ab/1", "tmp/1"]);
  await save("folded", ["Ab/1", "b"]);
});

async function list(perm: Perm, namespace: string, prefix: string): Promise<string[]> {
  const credentials = namedCredentials({ bundlePem: (await ca.client({ [namespace]: perm })).pem });
  const lockd = new HttpLockd({ endpoints: server.url, credentials });
  try {
    const pages = await Array.fromAsync(allStoredKeys(lockd.queries, { namespace, prefix }, {}));
    return pages.flatMap(({ keys }) => keys);
  } finally {
    await lockd.close();
  }
}

test.each(["r", "rw"] as const)("with the right %s, all pages are listed", async (perm) => {
  expect(await list(perm, "exact", "")).toEqual([...fullPage, "ab/1", "tmp/1"]);
  expect(await list(perm, "exact", "Ab/")).toEqual(fullPage);
  expect(await list(perm, "exact", "/ab/")).toEqual(["ab/1"]);
  expect(await list(perm, "folded", "AB")).toEqual(["ab/1"]);
});

test("a client that could remove the keys never gets those of another spelling", async () => {
  expect(await list("rw", "exact", "Tmp/")).toEqual([]);
});

test("a client that may not read is refused, and gets no empty list", async () => {
  await expect(list("w", "folded", "Ab")).rejects.toThrow(ForbiddenError);
});
