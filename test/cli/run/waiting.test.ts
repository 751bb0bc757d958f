/** What `acquire` and `run` say while they wait for a key, and when they give up. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import { withWaitNotice } from "../../../src/cli/lease/lease-notes.ts";
import { failureReport } from "../../../src/cli/output/failure-report.ts";
import { testEngine } from "../../support/test-engine.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }));
afterEach(() => void vi.useRealTimers());

test.each([
  { key: "k", waitMs: 999, said: [] },
  { key: "k", waitMs: 5_000, said: ["waiting for default/k, held by ann"] },
  { key: "default/k", waitMs: 5_000, said: ["waiting for default/k, held by ann"] },
  { key: "free-but-slow", waitMs: 5_000, said: [] },
])("a wait of $waitMs ms for $key says $said", async ({ key, waitMs, said }) => {
  const { engine } = testEngine();
  const held = await engine.acquire({ key: "k", owner: "ann" });
  const statuses = [await engine.status(held), await engine.status({ key: "other" })];
  const lockd = { status: vi.fn().mockImplementation(async (at) => statuses[+(at.key !== "k")]) };
  const say = vi.fn();
  const granted = new Promise((resolve) => setTimeout(resolve, waitMs));
  const waiting = withWaitNotice(granted, lockd, { key }, say);
  await vi.advanceTimersByTimeAsync(10_000);
  await waiting;
  expect(say.mock.calls.flat()).toEqual(said);
});

test("a server that cannot be reached is named once", async () => {
  const away = new LockdTransportError("transport", "no connection", {});
  const say = vi.fn();
  const granted = new Promise((resolve) => setTimeout(resolve, 5_000));
  const waiting = withWaitNotice(
    granted,
    { status: () => Promise.reject(away) },
    { key: "k" },
    say,
  );
  await vi.advanceTimersByTimeAsync(10_000);
  await waiting;
  expect(say.mock.calls.flat()).toEqual(["waiting for the server: no connection"]);
});

test("a change whose response was lost is said to have perhaps happened", () => {
  const textOf = (outcomeUnknown: boolean) =>
    failureReport(new LockdTransportError("transport", "it broke", { outcomeUnknown })).text;
  expect(textOf(true)).toContain("may have been carried out");
  expect(textOf(false)).not.toContain("may have been carried out");
});

test("a held key is called busy, but an empty queue is not, and JSON keeps its code", () => {
  const busy = failureReport(failure("waiting", "default/k is held by ann"));
  expect(busy).toMatchObject({ exitCode: 5, json: { error: "waiting" } });
  expect(busy.text).toMatch(/^lockd: busy: default\/k is held by ann\n/);
  expect(failureReport(failure("waiting", "queue held is empty")).text).toMatch(/^lockd: waiting/);
});
