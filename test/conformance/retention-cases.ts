/** The setting of a namespace's retention. What the sweep does with it is tested on the engine. */
import { randomBytes } from "node:crypto";
import { type LockdFixture, test } from "./lockd-suite.ts";

const fresh = (): string => `ret-${randomBytes(6).toString("hex")}`;
const day = 86_400;

export function retentionCases(fixture: LockdFixture): void {
  test("a retention is off at first, and outlives changes of other settings", async ({
    expect,
  }) => {
    const { queries } = fixture.lockd;
    const namespace = fresh();
    const defaults = await queries.namespaceConfig({ namespace });
    expect(defaults.retentionSeconds).toBeUndefined();
    const set = await queries.setNamespaceConfig({ namespace, retentionSeconds: 30 * day });
    expect(set).toEqual({ ...defaults, retentionSeconds: 30 * day, etag: expect.any(String) });
    expect(await queries.namespaceConfig({ namespace })).toEqual(set);
    await queries.setNamespaceConfig({ namespace, keys: "exact" });
    await queries.setNamespaceConfig({ namespace, query: { fallbackEngine: "scan" } });
    const others = { keys: "exact", fallbackEngine: "scan" };
    const all = await queries.namespaceConfig({ namespace });
    expect(all).toMatchObject({ ...others, retentionSeconds: 30 * day });
    await queries.setNamespaceConfig({ namespace, retentionSeconds: 0 });
    const off = await queries.namespaceConfig({ namespace });
    expect(off).toMatchObject(others);
    expect(off.retentionSeconds).toBeUndefined();
  });

  test("a retention that is turned off leaves the default settings", async ({ expect }) => {
    const { queries } = fixture.lockd;
    const namespace = fresh();
    const defaults = await queries.namespaceConfig({ namespace });
    for (const retentionSeconds of [day, 0]) {
      await queries.setNamespaceConfig({ namespace, retentionSeconds });
    }
    const off = await queries.namespaceConfig({ namespace });
    expect(off).toEqual({ ...defaults, etag: expect.any(String) });
  });

  test("a bad retention or a stale etag stores nothing", async ({ expect }) => {
    const { queries } = fixture.lockd;
    const namespace = fresh();
    for (const retentionSeconds of [-1, 3_650 * day + 1]) {
      await expect(
        queries.setNamespaceConfig({ namespace, retentionSeconds }),
      ).rejects.toMatchObject({
        code: "invalid_namespace_request",
        message: expect.stringContaining("retention_seconds"),
      });
    }
    const stale = queries.setNamespaceConfig({ namespace, retentionSeconds: day, ifMatch: "x" });
    await expect(stale).rejects.toMatchObject({ code: "namespace_config_conflict" });
    expect((await queries.namespaceConfig({ namespace })).etag).toBeUndefined();
  });
}
