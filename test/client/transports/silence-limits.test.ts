import { expect, test } from "vitest";
import { keyCalls } from "../../../src/api/operations/keys.ts";
import type { AttemptResult } from "../../../src/client/transports/attempt.ts";
import { exchange } from "../../../src/client/transports/http/http-transport.ts";
import { OutgoingCall } from "../../../src/client/transports/http/outgoing-call.ts";
import { responseSilence } from "../../../src/client/transports/http/silence-limits.ts";
import { SilenceWatch } from "../../../src/client/transports/silence-watch.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const mebibyte = 1024 * 1024;

function response(status: number, json: object = {}): AttemptResult {
  return { status, headers: {}, body: Buffer.from(JSON.stringify(json)) };
}

function keyWith(fencing_token: number, waiters: number): AttemptResult {
  return response(200, { namespace: "default", key: "k", held: true, fencing_token, waiters });
}

test.each<[string, AttemptResult[], number | string]>([
  ["the holder stays", [keyWith(5, 1), keyWith(5, 4)], 15_000],
  ["those ahead are served", [keyWith(5, 3), keyWith(7, 9)], 15_000],
  ["the server is busy", [response(429, { error: "throttled" })], 15_000],
  ["nobody waits", [keyWith(5, 0)], "lost"],
  ["its turn has passed, while others still wait", [keyWith(5, 3), keyWith(8, 9)], "lost"],
  ["it may not read the key", [response(403, { error: "namespace_forbidden" })], "lost"],
  ["the server is silent", [{ kind: "fault", sent: true, reason: "time", cause: "" }], "silent"],
])("the check of a waiter, if %s", async (_when, responses, expected) => {
  const details = { withWait: () => ({}), awaitedKey: { key: "k" } };
  const limit = responseSilence(
    new OutgoingCall(keyCalls.acquire, { blockSeconds: 0 }, details),
    1,
    {
      fullTimeoutMs: 15_000,
      isStoreOwner: false,
      ask: async () => responses.shift() as AttemptResult,
    },
  );
  const silence = { silentMs: 15_000, sentBytes: 0, signal: new AbortController().signal };
  while (responses.length > 1) expect(await limit?.check?.(silence)).toBe(15_000);
  expect(await limit?.check?.(silence)).toBe(expected);
});

/** Uploads `pieces` MiB over a connection that takes one every 10 s, and never gets a response. */
async function uploadEndsAfterMs(pieces: number, probed: AttemptResult): Promise<number> {
  const clock = new ManualClock();
  const startedMs = clock.monotonicMs();
  const dependencies = { fullTimeoutMs: 15_000, isStoreOwner: false, ask: async () => probed };
  const silence = responseSilence(new OutgoingCall(keyCalls.update, {}, {}), 15_000, dependencies);
  const take = async (body: unknown): Promise<void> => {
    for await (const _piece of body as AsyncIterable<Uint8Array>) {
      await new Promise<void>((resolve) => clock.schedule(10_000, resolve));
    }
  };
  const ended = exchange(
    { dispatch: ({ body }) => take(body), close: async () => {}, destroy: async () => {} },
    { method: "POST", path: "/", headers: [], body: Buffer.alloc(pieces * mebibyte) },
    {
      clock,
      silence,
      signal: undefined,
      limitMs: undefined,
      limitCoversStream: false,
      collectBytesMax: 0,
      mayStream: false,
    },
  ).then(() => clock.monotonicMs() - startedMs);
  await clock.advance(300_000);
  return await ended;
}

test("an upload may take any time while it makes progress", async () => {
  const noResponse = { kind: "fault", sent: true, reason: "time", cause: "" } as const;
  expect(await uploadEndsAfterMs(4, noResponse)).toBe(40_000 + 15_000);
});

test("a server that responds to probes gets time to receive and store an upload", async () => {
  expect(await uploadEndsAfterMs(4, response(200))).toBe(40_000 + (4 * mebibyte) / 32);
});

function watched(advancedMs?: () => number) {
  const clock = new ManualClock();
  const cuts: string[] = [];
  const running = { giveUp() {}, cut: (reason: string) => cuts.push(reason) };
  new SilenceWatch(clock, { ms: 15_000 }, { ...running, ...(advancedMs && { advancedMs }) });
  return { clock, cuts };
}

test("a blocked process gets to read the response before it times out, but only once", async () => {
  const { clock, cuts } = watched();
  await clock.sleep(60_000);
  expect(cuts).toEqual([]);
  await clock.sleep(60_000);
  expect(cuts).toEqual(["time"]);
});

test("a call does not time out while calls ahead of it on its connection end", async () => {
  let advancedMs = -Infinity;
  const { clock, cuts } = watched(() => advancedMs);
  await clock.advance(10_000);
  advancedMs = clock.monotonicMs();
  await clock.advance(14_999);
  expect(cuts).toEqual([]);
  await clock.advance(1);
  expect(cuts).toEqual(["time"]);
});
