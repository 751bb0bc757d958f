/** How long a message is surely ours, and what its requests say. */
import { beforeEach, describe, expect, test } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import type { Delivery, ExtendRequest, MessageAddress } from "../../../src/api/queues.ts";
import { RunClock, termAt } from "../../../src/runner/fencing/deadlines.ts";
import {
  FencedMessage,
  type MessageDependencies,
} from "../../../src/runner/work/fenced-message.ts";

let nowMs: number;
let wallMs: number;
let tripMs: number;
let sent: MessageAddress[];

beforeEach(() => {
  nowMs = 1_000_000;
  wallMs = 5_000_000;
  tripMs = 100;
  sent = [];
});

function deliveryOf(seconds: number): Delivery {
  return {
    namespace: "default",
    queue: "jobs",
    messageId: "m",
    correlationId: "c",
    attempts: 1,
    maxAttempts: 5,
    failureAttempts: 0,
    attributes: {},
    notVisibleUntilUnix: 0,
    visibilityTimeoutSeconds: seconds,
    payloadContentType: "text/plain",
    payloadBytes: 0,
    payload: new Uint8Array(0),
    leaseId: "l",
    leaseExpiresAtUnix: wallMs / 1000 + seconds,
    fencingToken: 1,
    txnId: "t",
    metaEtag: "e1",
    state: undefined,
  };
}

/** Each extension gets its response `tripMs` later with the next etag. */
function depsOf(overrides: Partial<MessageDependencies> = {}): MessageDependencies {
  const note = (request: MessageAddress): void => void sent.push(request);
  return {
    queues: {
      extend: async (request: ExtendRequest) => {
        note(request);
        nowMs += tripMs;
        const seconds = request.extendBySeconds ?? 0;
        return {
          leaseExpiresAtUnix: Math.floor(wallMs / 1000) + seconds,
          visibilityTimeoutSeconds: seconds,
          metaEtag: `e${sent.length + 1}`,
          stateLeaseExpiresAtUnix: undefined,
          correlationId: "c",
        };
      },
      ack: async (request) => {
        note(request);
        return { acked: true, correlationId: "c" };
      },
      nack: async (request) => {
        note(request);
        return { requeued: true, metaEtag: "e9", correlationId: "c" };
      },
    },
    clock: new RunClock({ steadyMs: () => nowMs, bootMs: undefined, wallMs: () => wallMs }),
    termGraceMs: undefined,
    ...overrides,
  };
}

const soon = (): AbortSignal => new AbortController().signal;

describe("taking", () => {
  test("a message that came at once counts from before it was asked for", async () => {
    const held = await FencedMessage.prepare(depsOf(), deliveryOf(30), nowMs - 200);
    expect(sent).toEqual([]);
    expect(held.hold).toMatchObject({ sentAt: nowMs - 200, sureUntil: nowMs - 200 + 28_400 });
  });

  test("after a long wait it is extended first, and counts from then", async () => {
    const before = nowMs;
    const held = await FencedMessage.prepare(depsOf(), deliveryOf(30), nowMs - 20_000);
    expect(sent).toMatchObject([{ extendBySeconds: 30, metaEtag: "e1", leaseId: "l" }]);
    expect(held.hold.sentAt).toBe(before);
  });

  test("on a slow line a short lease is extended by more, so that renewals fit in", async () => {
    tripMs = 600;
    const held = await FencedMessage.prepare(depsOf(), deliveryOf(3), nowMs - tripMs);
    expect(sent).toMatchObject([{ extendBySeconds: 3 }, { extendBySeconds: 5 }]);
    expect(termAt(held.hold, held.timing) - nowMs).toBeGreaterThan(3 * tripMs);
  });

  test("a lease too short to stop a command in time is extended", async () => {
    const held = await FencedMessage.prepare(depsOf(), deliveryOf(1), nowMs);
    expect(sent).toMatchObject([{ extendBySeconds: 3 }]);
    expect(held.hold.sureUntil).toBe(held.hold.sentAt + 1_940);
  });

  test("a shorter extension than requested shortens the hold", async () => {
    const deps = depsOf();
    const held = await FencedMessage.prepare(deps, deliveryOf(30), nowMs);
    const { extend } = deps.queues;
    deps.queues.extend = async (request, call) => ({
      ...(await extend(request, call)),
      visibilityTimeoutSeconds: 10,
    });
    const hold = await held.renew(soon());
    expect(hold.sureUntil - hold.sentAt).toBe(8_800);
  });
});

describe("settling", () => {
  test("calls carry the newest etag; a refused ack is retried without one", async () => {
    const deps = depsOf();
    const held = await FencedMessage.prepare(deps, deliveryOf(30), nowMs);
    await held.renew(soon());
    deps.queues.extend = async () => {
      throw new Error("no route");
    };
    await expect(held.renew(soon())).rejects.toThrow("no route");
    const { ack } = deps.queues;
    deps.queues.ack = async (request, call) => {
      const response = await ack(request, call);
      if (request.metaEtag !== undefined) throw failure("cas_mismatch", "another etag by now");
      return response;
    };
    await held.message.ack();
    const ours = { leaseId: "l", fencingToken: 1 };
    expect(sent.slice(1)).toMatchObject([
      { ...ours, metaEtag: "e2" },
      { ...ours, metaEtag: undefined },
    ]);
  });

  test("every call has a timeout", async () => {
    const limits: unknown[] = [];
    const deps = depsOf();
    const { ack, nack } = deps.queues;
    const queues: MessageDependencies["queues"] = {
      ...deps.queues,
      ack: (request, call) => {
        limits.push(call);
        return ack(request, call);
      },
      nack: (request, call) => {
        limits.push(call);
        return nack(request, call);
      },
    };
    const take = () => FencedMessage.prepare({ ...deps, queues }, deliveryOf(30), nowMs);
    await (await take()).message.ackSurely();
    await (await take()).message.nack({ delayMs: 1_000 });
    await (await take()).message.defer();
    const limit = { timeoutMs: 15_000 };
    expect(limits).toMatchObject([limit, limit, limit]);
  });

  test("lease errors mean the message is lost; a stale etag or no response does not", async () => {
    const held = await FencedMessage.prepare(depsOf(), deliveryOf(30), nowMs);
    expect(held.isLost(failure("queue_message_lease_mismatch", ""))).toBe(true);
    expect(held.isLost(failure("lease_expired", ""))).toBe(true);
    expect(held.isLost(failure("not_found", ""))).toBe(true);
    expect(held.isLost(failure("cas_mismatch", ""))).toBe(false);
    expect(held.isLost(new Error("no route"))).toBe(false);
  });
});

test("nothing is settled while an extension is under way", async () => {
  const response = Promise.withResolvers<void>();
  const deps = depsOf();
  const { extend } = deps.queues;
  const waiting: MessageDependencies["queues"] = {
    ...deps.queues,
    extend: async (request) => {
      await response.promise;
      return extend(request);
    },
  };
  const held = await FencedMessage.prepare({ ...deps, queues: waiting }, deliveryOf(30), nowMs);
  const renewing = held.renew(soon());
  let isSettled = false;
  const settling = held.message.idle().then(() => {
    isSettled = true;
  });
  await new Promise((resolve) => setTimeout(resolve, 20));
  expect(isSettled).toBe(false);
  response.resolve();
  await Promise.all([renewing, settling]);
  await held.message.nack();
  expect(sent.at(-1)?.metaEtag).toBe("e2");
});
