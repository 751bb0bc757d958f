/**
 * A value of the wrong type gets a sentence, with a server and without one. The kind "any" in a
 * signature checks nothing, so each option of that kind must be tried here.
 */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { queryIn } from "../../src/features/sql/client/postgres/handles.ts";
import { postgresResourceManager } from "../../src/features/sql/client/postgres/resource-manager.ts";
import * as library from "../../src/index.ts";
import { type RealServer, startRealServer } from "../support/real-server.ts";

// biome-ignore lint/suspicious/noExplicitAny: calls that no compiler would let through
type Loose = any;
const { createClient, openLockd, defineQueue, startConsumers }: Loose = library;

let count = 0;
const newName = (): string => `name-${++count}`;
const object = { a: 1 };
const notText = [17, 0, true, object, [17], 17n];
/** A request would leave these out. */
const droppedByJson = [Number.NaN, () => {}, new Date(Number.NaN)];
const notDecimal = [true, object, [], new Date(0), () => {}];
const notAttributes = [
  new Date(0),
  17n,
  Infinity,
  () => {},
  Promise.resolve(object),
  new Map([[1, 2]]),
];
const anything = [17, true, object, [17]];
const daily = { cron: "@daily", queue: "q" };

/** Runs `work` under a lease on a new key, whose state is at version 1. */
async function underLease(lockd: Loose, work: (lease: Loose) => unknown): Promise<unknown> {
  const key = newName();
  await lockd.withLease(key, (lease: Loose) => lease.save({ step: 1 }));
  return await lockd.withLease(key, work);
}

async function heldMessage(lockd: Loose): Promise<Loose> {
  const queue = newName();
  await lockd.enqueue(queue, "x");
  return await lockd.dequeue(queue, { owner: "worker" });
}

async function firstEvent(lockd: Loose, fromVersion: unknown): Promise<unknown> {
  for await (const event of lockd.observation.events({ key: "k", fromVersion })) return event;
  return undefined;
}

function consume(lockd: Loose, options: object): Promise<void> {
  return startConsumers(lockd, [{ queue: "idle", handler() {}, ...options }]).stop();
}

interface Trial {
  /** The declaring file and the name of the option or argument. */
  readonly name: string;
  readonly call: (lockd: Loose, value: Loose) => unknown;
  readonly refused?: readonly unknown[];
  readonly accepted?: readonly unknown[];
}

const trials: readonly Trial[] = [
  {
    name: "queue-signatures: dedupeKey",
    call: (lockd, dedupeKey) => lockd.enqueue("q", "x", { dedupeKey }),
    refused: [...notText, ...droppedByJson, new Date(0)],
    accepted: [null, false, ""],
  },
  {
    name: "queue-signatures: dedupeKey of one message of many",
    call: (lockd, dedupeKey) => lockd.enqueueMany("q", [{ payload: "x", dedupeKey }]),
    refused: [...notText, ...droppedByJson],
    accepted: [null, false],
  },
  {
    name: "queue-signatures: attributes",
    call: (lockd, attributes) => lockd.enqueue("q", "x", { attributes }),
    refused: [17, true, [17], ...notAttributes],
    accepted: [null, object, new Map(), Object.create(null), { toJSON: () => object }],
  },
  {
    name: "queue-signatures: error",
    call: async (lockd, error) => await (await heldMessage(lockd)).nack({ error }),
    accepted: [null, ...anything],
  },
  {
    name: "queue-signatures: progress",
    call: async (lockd, progress) => await (await heldMessage(lockd)).extend({ progress }),
    accepted: [null, ...anything],
  },
  {
    name: "queue-signatures: result",
    call: async (lockd, result) => await (await heldMessage(lockd)).ack({ result }),
    accepted: [null, ...anything],
  },
  {
    name: "queue-signatures: keepMs",
    call: (lockd, keepMs) => lockd.queues.setKeep("q", keepMs),
    refused: [null, true, object, [17]],
    accepted: [17, "none"],
  },
  {
    name: "schedules: attributes",
    call: (lockd, attributes) => lockd.schedules.add(newName(), { ...daily, attributes }),
    refused: [17, true, [17], ...notAttributes],
    accepted: [null, object],
  },
  {
    name: "schedules: payload",
    call: (lockd, payload) => lockd.schedules.add(newName(), { ...daily, payload }),
    refused: [17, true, new Map()],
    accepted: [null, object, [17]],
  },
  {
    name: "define-queue: client",
    call: (_lockd, client) => defineQueue(client, "q"),
    refused: [null, ...anything],
  },
  {
    name: "define-queue: schema",
    call: (lockd, schema) => defineQueue(lockd, "q", { schema }).enqueue({}),
    refused: anything,
    accepted: [null, false],
  },
  {
    name: "consumer-group: client",
    call: (_lockd, client) => consume(client, {}),
    refused: [null, ...anything],
  },
  {
    name: "consumer-group: database",
    call: (lockd, database) => consume(lockd, { database }),
    refused: anything,
    accepted: [null],
  },
  {
    name: "consumer-group: retryDelayMs",
    call: (lockd, retryDelayMs) => consume(lockd, { retryDelayMs }),
    refused: [true, object, [17]],
    accepted: [null, 17, () => 17],
  },
  {
    name: "state-calls: ifVersion",
    call: (lockd, ifVersion) => underLease(lockd, (lease) => lease.save(2, { ifVersion })),
    refused: [false, ...notDecimal],
    accepted: [null, 1, "1", 1n, { toString: () => "1" }],
  },
  {
    name: "state-calls: expectedBytes",
    call: (lockd, expectedBytes) =>
      underLease(lockd, (lease) => lease.update("2", { expectedBytes })),
    refused: [false, ...notDecimal],
    accepted: [null, 1, "1", 1n],
  },
  {
    name: "state-calls: lql",
    call: (lockd, lql) => underLease(lockd, (lease) => lease.mutate(lql)),
    refused: [null, ["/step++", undefined], ...notText],
    accepted: ["/step++", ["/step++"]],
  },
  {
    name: "state-calls: lql of mutateLocal",
    call: (lockd, lql) => underLease(lockd, (lease) => lease.mutateLocal(lql)),
    refused: [null, ...notText],
    accepted: ["/step++", ["/step++"]],
  },
  {
    name: "state-calls: value",
    call: (lockd, value) => underLease(lockd, (lease) => lease.save(value)),
    refused: [17n, () => {}],
    accepted: [null, ...anything],
  },
  {
    name: "state-calls: fallback",
    call: (lockd, fallback) => lockd.withLease("empty", (lease: Loose) => lease.loadOr(fallback)),
    accepted: [null, ...anything],
  },
  {
    name: "client: fallback",
    call: (lockd, fallback) => lockd.loadOr("empty", fallback),
    accepted: [null, ...anything],
  },
  {
    name: "client: adapter",
    call: (lockd, adapter) => lockd.database(adapter),
    refused: [null, ...anything],
  },
  {
    name: "client: pool",
    call: (lockd, pool) => lockd.postgres(pool),
    refused: [null, ...anything],
  },
  // These two methods need a database, so the trials call what they pass the argument to.
  {
    name: "database: pool",
    call: (_lockd, pool) => postgresResourceManager(pool),
    refused: [null, ...anything],
  },
  {
    name: "database: transaction",
    call: (_lockd, transaction) => queryIn(transaction, { connect() {}, totalCount: 0 } as Loose),
    refused: [null, ...anything],
  },
  {
    name: "transaction-part: key",
    call: (lockd, key) => lockd.transaction((tx: Loose) => tx.acquire(key)),
    refused: [null, ...anything],
  },
  {
    name: "query-calls: retentionMs",
    call: (lockd, retentionMs) =>
      lockd.updateNamespaceConfig({ retentionMs }, { namespace: newName() }),
    refused: [true, object, [17]],
    accepted: [null, 17, "none"],
  },
  {
    name: "observation-calls: fromVersion",
    call: firstEvent,
    refused: [false, ...notDecimal],
    accepted: [null, 17, "17", 17n],
  },
  {
    name: "index: endpoints",
    call: (_lockd, endpoints) => createClient({ endpoints, disableMtls: true }),
    refused: [null, false, ...notText],
  },
  {
    name: "index: bundlePem",
    call: async (_lockd, bundlePem) => (await openLockd({ store: "mem://", bundlePem })).close(),
    refused: anything,
    accepted: [null],
  },
];

test('every option and argument of the kind "any" has a trial', () => {
  const root = path.join(import.meta.dirname, "../../src");
  const files = globSync(["index.ts", "{client,features/*/client}/**/*.ts"], { cwd: root });
  const declared = files.flatMap((file) => {
    const text = readFileSync(path.join(root, file), "utf8");
    const matches = [...text.matchAll(/(\w+)(?::|\??",) "any"/g)];
    return matches.map(([, option]) => `${path.basename(file, ".ts")}: ${option}`);
  });
  expect(declared).toContain("queue-signatures: result");
  expect(declared.filter((name) => !trials.some((trial) => trial.name === name))).toEqual([]);
});

let server: RealServer;
beforeAll(async () => {
  server = await startRealServer({});
});
afterAll(() => server.stop());

const remote = { disableMtls: true };

describe.each<[string, (options: object) => Loose]>([
  ["without a server", (options) => openLockd({ store: "mem://", ...options })],
  ["through a server", (options) => createClient({ endpoints: server.url, ...remote, ...options })],
])("%s", (_place, connect) => {
  async function open(options: object = {}): Promise<Loose> {
    const lockd = await connect(options);
    onTestFinished(() => lockd.close());
    return lockd;
  }

  test.each(trials)("$name", async ({ call, refused = [], accepted = [] }) => {
    const lockd = await open();
    for (const value of refused) {
      const calling = async () => await call(lockd, value);
      await expect(calling(), String(value)).rejects.toBeInstanceOf(library.LockdError);
    }
    for (const value of accepted) await call(lockd, value);
  });

  test("the sentence names the call, the option and the value", async () => {
    await expect((await open()).enqueue("q", "x", { dedupeKey: 17 })).rejects.toMatchObject({
      code: "invalid_option",
      message: "enqueue: dedupeKey must be a string or false, not 17",
    });
  });

  test("a bigint as ifVersion is a condition", async () => {
    const saving = underLease(await open(), (lease) => lease.save(2, { ifVersion: 7n }));
    await expect(saving).rejects.toMatchObject({ code: "version_conflict" });
  });

  test.each([17, true, false, object])("a logger of %o is refused", async (logger) => {
    await expect(open({ logger })).rejects.toThrow("logger must be an object with the method warn");
  });
});

test("the sentence names the element of an array that is no string", () => {
  expect(() => createClient({ endpoints: [server.url, undefined] })).toThrow(
    "endpoints must be a string or an array of strings, not an array with undefined",
  );
});
