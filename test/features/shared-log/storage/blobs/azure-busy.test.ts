/** A busy Azure account is waited for, and what is not waited out is named. */
import { expect, type TestContext, test } from "vitest";
import { openLockd } from "../../../../../src/index.ts";
import { openStore } from "../../../../../src/storage/open.ts";
import { azureRefusal, ownAzure } from "../../../../support/azure-server.ts";

const env = { AZURE_STORAGE_KEY: "hush" };
const put = { kind: "put", name: "x", bytes: Buffer.of(1), when: { kind: "any" } } as const;

/** A created store whose pauses between attempts are recorded, and take no time. */
async function createdStore(context: TestContext) {
  const azure = await ownAzure(context);
  const pauses: number[] = [];
  const ports = { pause: async (delayMs: number) => void pauses.push(delayMs) };
  const write = async () => {
    const store = await openStore(azure.url, {
      accessMode: "multi-process",
      log: { settings: { env }, ports },
    });
    return await store.apply([put]).finally(() => store.close());
  };
  await write();
  return { azure, pauses, write };
}

test.for([
  ["LIST", 503, "ServerBusy"],
  ["GET", 500, "OperationTimedOut"],
  ["PUT", 503, "ServerBusy"],
] as const)("%s is sent for over a minute against %i %s", async ([busy, status, code], context) => {
  const { azure, pauses, write } = await createdStore(context);
  let left = 11;
  azure.before = (verb) => (verb === busy && left-- > 0 ? azureRefusal(status, code) : undefined);
  expect(await write()).toMatchObject({ kind: "applied" });
  pauses.length = 0;
  azure.before = (verb) => (verb === busy ? azureRefusal(status, code) : undefined);
  const failure = await write().then(
    (result) => result.kind === "unknown" && result.cause,
    (error: unknown) => error,
  );
  expect(`${failure}`).toMatch(new RegExp(`azure://acc/box.*${status} ${code}`));
  // Each pause is cut by up to half at random.
  expect(pauses.reduce((sum, one) => sum + one)).toBeGreaterThan(52_000);
});

test.for([
  ["LIST", "7", 7_000],
  ["PUT", "7", 7_000],
  ["PUT", "Thu, 01 Jan 2026 00:00:09 GMT", 9_000],
  ["PUT", "86400", 15_000],
] as const)("%s waits for Retry-After: %s", async ([busy, header, pauseMs], context) => {
  const { azure, pauses, write } = await createdStore(context);
  const headers = { "retry-after": header, date: "Thu, 01 Jan 2026 00:00:00 GMT" };
  const refusals = [azureRefusal(503, "ServerBusy", headers)];
  azure.before = (verb) => (verb === busy ? refusals.pop() : undefined);
  await write();
  expect(pauses).toContain(pauseMs);
});

test("an address where only a gateway answers is given up soon", async (context) => {
  const { azure, pauses, write } = await createdStore(context);
  azure.before = () => [502];
  await expect(write()).rejects.toThrow("502");
  expect(pauses).toHaveLength(2);
});

test("a write of unknown outcome names the store and the cause", async (context) => {
  const azure = await ownAzure(context);
  const blobs = { env, retry: { attempts: 2, baseDelayMs: 1 } };
  await using lockd = await openLockd({ store: azure.url, blobs });
  await lockd.enqueue("jobs", "one");
  azure.before = (verb) => (verb === "PUT" ? azureRefusal(503, "ServerBusy") : undefined);
  const error = await lockd.enqueue("jobs", "two").catch((thrown) => thrown);
  expect(error).toMatchObject({ code: "store_unavailable", outcomeUnknown: true });
  expect(error.message).toMatch(/found out: azure:\/\/acc\/box\S* .*: 503 ServerBusy$/);
  expect(error.message).not.toContain(": :");
});
