/** Programs on a shared log: by themselves, and while owners come and go. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, type TestContext, test } from "vitest";
import { exitCodeOf } from "../../../../src/api/usage-error.ts";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import type { LocalLockdOptions } from "../../../../src/embedded/local-options.ts";
import {
  encodeMetadata,
  newMetadata,
} from "../../../../src/features/encryption/storage/encryption-metadata.ts";
import type { Blobs } from "../../../../src/features/shared-log/storage/blobs/blobs.ts";
import { LogStandby } from "../../../../src/features/shared-log/storage/log/log-standby.ts";
import {
  openLogStore,
  openNode,
} from "../../../../src/features/shared-log/storage/log/open-log.ts";
import { createClient } from "../../../../src/index.ts";
import { LogOwned, type WriteBatch } from "../../../../src/ports/store.ts";
import { type LogUrl, parseStoreUrl } from "../../../../src/storage/store-url.ts";
import { addressOf, refusal } from "../../../conformance/lockd-suite.ts";
import { Fleet, leaseMs, type Member } from "../../../support/fleet.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { MemoryBlobs } from "../../../support/memory-blobs.ts";
import { startRealServer } from "../../../support/real-server.ts";
import { failed, hang, refusingUrl, ScriptedServer } from "../../../support/scripted-server.ts";
import { until } from "../../../support/until.ts";

const store = "aws://never-asked";
const acquireRequest = { key: "k", owner: "w1", ttlSeconds: 1_800, blockSeconds: -1 };

function program(context: TestContext, blobs: Blobs, more: Partial<LocalLockdOptions> = {}) {
  const routes: string[] = [];
  const lockd = new LocalLockd({
    store,
    log: { ports: { blobs } },
    owner: { closeTimeoutMs: 30_000 },
    onRoute: (text) => routes.push(text),
    onNotice: (text) => routes.push(text),
    ...more,
  });
  context.onTestFinished(() => lockd.close());
  return { lockd, routes };
}

/** An owner without a server, which says that it is at these endpoints. */
async function claimed(context: TestContext, blobs: Blobs, endpoints: string[], writer?: string) {
  const url = parseStoreUrl(store) as LogUrl;
  const node = await openNode(url, { accessMode: "exclusive", log: { ports: { blobs } } });
  const claim = { node: "far-away", endpoints, leaseMs };
  const owned = await new LogStandby(
    { ...node, writer: writer ?? node.writer },
    node.beforeCreate,
  ).take(claim, node.close);
  if (owned instanceof LogOwned) throw owned;
  context.onTestFinished(() => owned.close());
  return owned;
}

/** Leaves the store free, and marked as encrypted with a key that nobody has. */
async function encrypt(context: TestContext, blobs: Blobs): Promise<void> {
  const between = await claimed(context, blobs, []);
  const active = { id: "0123456789abcdef", bytes: Buffer.alloc(32) };
  const note = newMetadata(active.id, { isConverting: false });
  await between.replaceMetadata(encodeMetadata(note, { active, retired: [] }));
  await between.close();
}

/** Lets a program's time pass quickly until `work` has ended. */
async function hurried<T>(clock: ManualClock, work: Promise<T>): Promise<T> {
  let isOver = false;
  const end = (): void => {
    isOver = true;
  };
  work.then(end, end);
  await until(async () => {
    await clock.advance(500);
    return isOver;
  });
  return await work;
}

/** Ends a server without its giving the log up. */
async function kill(member: Member): Promise<void> {
  member.link.isCut = true;
  await member.stop();
}

test.concurrent("each call sees every write that was acknowledged before it", async (context) => {
  const { blobs } = new Fleet(context);
  const { lockd: a } = program(context, blobs);
  const { lockd: b } = program(context, blobs);
  for (let permit = 0; permit < 5; permit += 1) {
    const lease = await a.acquire(acquireRequest);
    expect((await b.status(acquireRequest)).leaseId).toBe(lease.leaseId);
    await a.release(addressOf(lease));
    expect((await b.status(acquireRequest)).held).toBe(false);
  }
});

test.concurrent("a step that makes the handle stale ends no lease", async (context) => {
  let aheadMs = 0;
  const blobs = new MemoryBlobs(() => Date.now() + aheadMs);
  const { lockd: holder } = program(context, blobs);
  const { lockd: rival } = program(context, blobs);
  const lease = await holder.acquire(acquireRequest);
  await rival.status(acquireRequest);
  aheadMs = 2 * 3_600_000;
  for (const lockd of [rival, holder]) {
    expect((await lockd.status(acquireRequest)).leaseId).toBe(lease.leaseId);
  }
  await holder.keepAlive({ ...addressOf(lease), ttlSeconds: 1_800 });
});

test.concurrent("a cold acquire makes at most six round trips", async (context) => {
  const { blobs } = new Fleet(context);
  const first = program(context, blobs).lockd;
  for (let key = 0; key < 100; key += 1) await first.acquire({ ...acquireRequest, key: `k${key}` });
  await first.close();
  let trips = 0;
  let open = 0;
  const counting = new Proxy(blobs, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return async (...given: unknown[]) => {
        if (open === 0) trips += 1;
        open += 1;
        await new Promise(setImmediate);
        open -= 1;
        return member.apply(target, given);
      };
    },
  });
  // Time stands still, so that a slow machine does not have to look at the log again.
  const machine = Object.assign(new ManualClock(), {
    read: () => ({ upMs: 0, wallMs: Date.now(), boot: "" }),
  });
  const log = { ports: { blobs: counting, machine } };
  await program(context, counting, { log }).lockd.acquire(acquireRequest);
  expect(trips).toBeLessThanOrEqual(6);
});

test.concurrent("a program that has not read the log for hours opens it anew", async (context) => {
  const fleet = new Fleet(context);
  const { lockd } = program(context, fleet.blobs, { log: { ports: fleet.ports } });
  await lockd.acquire(acquireRequest);
  fleet.skip(2 * 3_600_000);
  expect((await lockd.acquire(acquireRequest)).fencingToken).toBe(2);
});

test.concurrent("a lease and a waiter outlast owners that come, stop and die", async (context) => {
  const fleet = new Fleet(context);
  const holder = program(context, fleet.blobs, { log: { ports: fleet.ports } });
  const other = program(context, fleet.blobs, { log: { ports: fleet.ports } });
  const lease = { ...addressOf(await holder.lockd.acquire(acquireRequest)), ttlSeconds: 1_800 };
  const waiting = other.lockd.acquire({ ...acquireRequest, owner: "w2", blockSeconds: 0 });
  const a = await fleet.start();
  await until(async () => (await a.lockd.status(acquireRequest)).waiters === 1);
  await holder.lockd.keepAlive(lease);
  expect(holder.routes.at(-1)).toContain(a.url);

  const b = await fleet.start();
  await a.stop();
  await until(b.isActive);
  await holder.lockd.keepAlive(lease);
  expect(holder.routes.at(-1)).toContain(b.url);

  await kill(b);
  const releasing = holder.lockd.release(lease);
  await until(() => holder.routes.at(-1)?.includes(`cannot be reached (${b.url}`) === true);
  fleet.skip(leaseMs + 2_000);
  await releasing;
  expect(holder.routes.at(-1)).toContain("no server owns it");
  expect((await waiting).fencingToken).toBe(2);
});

test.concurrent("a program without the key waits for the owner's successor", async (context) => {
  const fleet = new Fleet(context);
  const a = await fleet.start();
  const { lockd, routes } = program(context, fleet.blobs);
  const lease = addressOf(await lockd.acquire(acquireRequest));
  await a.stop();
  // From here on the store counts as encrypted, and the next owner is a server over memory.
  await encrypt(context, fleet.blobs);
  const serverOptions = { writer: "next" };
  const next = await startRealServer({ serverOptions });
  context.onTestFinished(next.stop);
  let looks = 0;
  const { list } = fleet.blobs;
  fleet.blobs.list = (...given) => {
    looks += 1;
    return list.apply(fleet.blobs, given);
  };
  const renewing = refusal(lockd.keepAlive(lease));
  await Promise.race([renewing, until(() => looks >= 4)]);
  await claimed(context, fleet.blobs, [next.url], "next");
  expect(await renewing).toBe("lease_required");
  expect(routes.at(-1)).toContain(next.url);
});

test.concurrent("without key and server, a program ends with a usage error", async (context) => {
  const { blobs } = new Fleet(context);
  const clock = new ManualClock();
  await encrypt(context, blobs);
  const asking = program(context, blobs, { clock }).lockd.status(acquireRequest);
  const error = await hurried(clock, asking).catch((thrown) => thrown);
  expect([error.code, exitCodeOf(error)]).toEqual(["store_encrypted", 2]);
  expect(error.message).toMatch(/needs storage key 0123456789abcdef.*no server runs on the store/);
});

test.concurrent("a waiter leaves a frozen owner when the log shows it gone", async (context) => {
  const fleet = new Fleet(context);
  const clock = new ManualClock();
  const frozen = await ScriptedServer.start(() => hang);
  context.onTestFinished(() => frozen.close());
  await claimed(context, fleet.blobs, [frozen.url]);
  const { lockd, routes } = program(context, fleet.blobs, { clock, log: { ports: fleet.ports } });
  const waiting = lockd.acquire({ ...acquireRequest, blockSeconds: 0 });
  await frozen.received(1);
  frozen.readiness = hang;
  await hurried(
    clock,
    until(() => routes.length > 1),
  );
  expect(routes).toEqual([
    expect.stringContaining("through the owner far-away"),
    expect.stringContaining("waiting up to"),
  ]);
  fleet.skip(leaseMs + 2_000);
  expect((await hurried(clock, waiting)).fencingToken).toBe(1);
  expect(routes.at(-1)).toContain("no server owns it");
});

test.concurrent("a program that keeps losing to others advises a server, once", async (context) => {
  const { blobs } = new Fleet(context);
  const rival = program(context, blobs).lockd;
  let losses = 0;
  let keys = 0;
  const create: Blobs["create"] = async (name, body) => {
    if (name.startsWith("log/") && losses-- > 0)
      await rival.acquire({ ...acquireRequest, key: `r${keys++}` });
    return blobs.create(name, body);
  };
  await rival.status(acquireRequest);
  const crowded: Blobs = {
    label: blobs.label,
    create,
    get: (name, range) => blobs.get(name, range),
    list: (prefix) => blobs.list(prefix),
    delete: (names) => blobs.delete(names),
    close: async () => {},
  };
  const notices: string[] = [];
  const log = { ports: { blobs: crowded, pause: async () => {} } };
  const { lockd } = program(context, crowded, { log, onNotice: (text) => notices.push(text) });
  const counts: number[] = [];
  for (const lost of [3, 12, 12]) {
    losses = lost;
    await lockd.acquire({ ...acquireRequest, key: `k${counts.length}` });
    counts.push(notices.length);
  }
  expect(counts).toEqual([0, 1, 1]);
  expect(notices[0]).toMatch(/too many commands at once.*start 'lockd serve' on it/);
});

test.concurrent("a program advises a server for more than 100,000 keys", async (context) => {
  const { blobs } = new Fleet(context);
  const first = program(context, blobs);
  await first.lockd.acquire(acquireRequest);
  expect(first.routes.join()).not.toContain("lockd serve");
  const url = parseStoreUrl(store) as LogUrl;
  const filling = await openLogStore(url, {
    accessMode: "multi-process",
    log: { ports: { blobs } },
  });
  const step = { kind: "put", bytes: Buffer.of(1), when: { kind: "any" } } as const;
  const plan: WriteBatch = Array.from({ length: 100_000 }, (_, at) => ({
    ...step,
    name: `k/${at}`,
  }));
  await filling.apply(plan);
  await filling.close();
  const { lockd, routes } = program(context, blobs);
  await lockd.status(acquireRequest);
  expect(routes[0]).toMatch(/more than 100,000 keys.*start 'lockd serve' on it/);
});

test.concurrent("another server at the owner's address gets nothing to do", async (context) => {
  const fleet = new Fleet(context);
  const outsider = await startRealServer({});
  context.onTestFinished(outsider.stop);
  const owner = await claimed(context, fleet.blobs, [outsider.url]);
  const { lockd, routes } = program(context, fleet.blobs);
  const acquiring = lockd.acquire(acquireRequest);
  await until(() => routes.length > 0);
  expect(routes[0]).toContain("another server responds at this address");
  await owner.close();
  await acquiring;
  expect((await outsider.lockd.status(acquireRequest)).held).toBe(false);
  expect((await lockd.status(acquireRequest)).held).toBe(true);
});

test.concurrent("an owner that lives beyond reach is named", async (context) => {
  const { blobs } = new Fleet(context);
  const endpoint = await refusingUrl();
  const owner = await claimed(context, blobs, [endpoint]);
  const { lockd } = program(context, blobs);
  expect(await refusal(lockd.status(acquireRequest, { timeoutMs: 50 }))).toBe("timeout");
  let error: unknown;
  lockd.status(acquireRequest).catch((thrown: unknown) => {
    error = thrown;
  });
  const step = { kind: "put", name: "x", bytes: Buffer.of(1), when: { kind: "any" } } as const;
  await until(async () => {
    await owner.apply([step]);
    await sleep(200);
    return error !== undefined;
  });
  expect(error).toMatchObject({ code: "store_owned" });
  expect(String(error)).toContain(`owned by far-away at ${endpoint}, which is running`);
});

test.concurrent("a watch that is opened while no server serves waits for one", async (context) => {
  const fleet = new Fleet(context);
  const a = await fleet.start();
  const b = await fleet.start();
  await kill(a);
  const passive = await ScriptedServer.start(() =>
    failed(503, "node_passive", { retry_after_seconds: 600 }),
  );
  context.onTestFinished(() => passive.close());
  const client = createClient({ endpoints: [passive.url, b.url], httpTimeoutMs: 60_000 });
  context.onTestFinished(() => client.close());
  const events = client.watch("jobs")[Symbol.asyncIterator]();
  const first = events.next();
  // The servers name a later takeover than a single call waits for, so each round is a new call.
  await Promise.race([first, until(() => passive.requests.length > 2)]);
  fleet.skip(leaseMs + 2_000);
  expect((await first).value).toMatchObject({ queue: "jobs", available: false });
  await events.return?.();
});

test.concurrent("sessions and streams move to the next server", async (context) => {
  const fleet = new Fleet(context);
  const a = await fleet.start();
  const b = await fleet.start();
  const c = await fleet.start();
  const client = createClient({ endpoints: [a.url, b.url, c.url], httpTimeoutMs: 60_000 });
  context.onTestFinished(() => client.close());
  const session = await client.acquire({ key: "k", owner: "w1", ttlMs: 1_800_000 });
  const messages = client.subscribe("jobs", { owner: "w1" })[Symbol.asyncIterator]();
  const next = async (): Promise<string> => {
    const { value } = await messages.next();
    const text = await value.payload.text();
    await value.ack();
    return text;
  };
  const isOpen = Promise.withResolvers<void>();
  const watching = (async () => {
    for await (const { available } of client.watch("idle")) {
      isOpen.resolve();
      if (available) return;
    }
  })();
  // Only a stream that is open moves; its first event shows that it is.
  await Promise.race([isOpen.promise, watching]);
  await client.enqueue("jobs", "1");
  expect(await next()).toBe("1");

  const second = next();
  await Promise.all([a.stop(), session.keepAlive(), client.enqueue("jobs", "2")]);
  expect(await second).toBe("2");

  const third = next();
  await kill(b.isActive() ? b : c);
  fleet.skip(leaseMs + 2_000);
  await client.enqueue("jobs", "3");
  expect(await third).toBe("3");
  await client.enqueue("idle", "4");
  await watching;
  expect(session.signal.aborted).toBe(false);
  await session.save({ isKept: true });
  await session.release();
  await messages.return?.();
});
