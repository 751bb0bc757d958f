/** Programs on a log whose writers take turns. Another program writes while one waits for its. */
import { expect, onTestFinished, test, vi } from "vitest";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import type {
  Blobs,
  FrameRange,
  Got,
  Tail,
} from "../../../../src/features/shared-log/storage/blobs/blobs.ts";
import { numberedName } from "../../../../src/features/shared-log/storage/log/log-objects.ts";
import { createClient, startConsumers } from "../../../../src/index.ts";
import { SystemClock } from "../../../../src/platform/clock.ts";
import { LeaseClock } from "../../../../src/platform/lease-clock.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { patient } from "../../../conformance/lockd-suite.ts";
import { MemoryBlobs } from "../../../support/memory-blobs.ts";
import { until } from "../../../support/until.ts";

const worker = { owner: "w", waitMs: 0, visibilityMs: 600_000 };

/** A program whose clock stands still unless the test moves it, and its view of the service. */
class Program {
  nowMs = 0;
  isTurnTaken = false;
  hasTurn = false;
  /** What reads of the tail and new frames fail with. */
  failure: StoreFailure | undefined;
  /** Runs while the program waits for its turn. */
  beforeTurn: () => Promise<unknown> = async () => {};
  /** Runs before each frame. */
  beforeFrame: () => Promise<unknown> = async () => {};
  requests: string[] = [];
  readonly client: ReturnType<typeof createClient>;
  readonly memory: MemoryBlobs;

  constructor(memory: MemoryBlobs) {
    this.memory = memory;
    const raw = { steadyMs: () => this.nowMs, bootMs: undefined };
    const machine = new SystemClock(new LeaseClock(raw));
    const pause = () => new Promise<void>((resolve) => setImmediate(resolve));
    const log = { ports: { blobs: this.#blobs(), machine, pause } };
    const lockd = new LocalLockd({ store: "aws://never-asked", log });
    onTestFinished(() => lockd.close());
    this.client = createClient({ ...patient, transport: lockd });
  }

  /** What one write asks of the service, apart from reads. */
  async write(key = "k"): Promise<string[]> {
    this.requests = [];
    await this.client.modify<number>(key, (count = 0) => count + 1);
    await until(() => !this.hasTurn);
    return this.requests;
  }

  #blobs(): Blobs {
    const memory = this.memory;
    const create: Blobs["create"] = async (name, body) => {
      if (!name.startsWith("log/")) return await memory.create(name, body);
      await this.beforeFrame();
      if (this.failure !== undefined) throw this.failure;
      const created = await memory.create(name, body);
      this.requests.push(created.made ? "won" : "lost");
      this.hasTurn = false;
      return created;
    };
    const take = async (range: FrameRange): Promise<Tail> => {
      this.requests.push("turn");
      await this.beforeTurn();
      this.hasTurn = true;
      return { ...(await this.#tail(range)), isTurnTaken: false };
    };
    const end = async (): Promise<void> => {
      if (this.hasTurn) this.requests.push("unused");
      this.hasTurn = false;
    };
    return {
      label: memory.label,
      turns: { tail: (range) => this.#tail(range), take, end },
      create,
      get: (name, range) => memory.get(name, range),
      list: (prefix) => memory.list(prefix),
      delete: (names) => memory.delete(names),
      close: async () => {},
    };
  }

  async #tail({ from }: FrameRange): Promise<Tail> {
    if (this.failure !== undefined) throw this.failure;
    const frames: Got[] = [];
    do frames.push(await this.memory.get(numberedName("log/", from + frames.length)));
    while (frames.at(-1)?.blob !== undefined);
    return { at: frames[0]?.at ?? 0, frames, isTurnTaken: this.isTurnTaken };
  }
}

async function twoPrograms(): Promise<readonly [Program, Program]> {
  const nowMs = Date.now();
  const memory = new MemoryBlobs(() => nowMs);
  const one = new Program(memory);
  const other = new Program(memory);
  await one.write();
  await other.write();
  return [one, other];
}

function times(count: number, work: () => Promise<unknown>): () => Promise<unknown> {
  let left = count;
  return async () => left-- > 0 && (await work());
}

test("a writer takes turns from a lost race on, until it has been alone for a second", async () => {
  const [one, other] = await twoPrograms();
  expect(await one.write()).toEqual(["won"]);
  one.beforeFrame = times(1, () => other.write("other"));
  expect(await one.write()).toEqual(["lost", "turn", "won"]);
  one.nowMs += 900;
  one.beforeTurn = times(1, () => other.write("other"));
  expect(await one.write()).toEqual(["turn", "won"]);
  one.nowMs += 900;
  expect(await one.write()).toEqual(["turn", "won"]);
  one.nowMs += 900;
  expect(await one.write()).toEqual(["won"]);
});

test("a writer that always wins queues when it sees that another has the turn", async () => {
  const [one] = await twoPrograms();
  one.isTurnTaken = true;
  expect(await one.write()).toEqual(["turn", "won"]);
});

test("a turn whose batch has been overtaken ends without a frame", async () => {
  const [one, other] = await twoPrograms();
  one.isTurnTaken = true;
  one.beforeTurn = times(1, () => other.client.tryAcquire("held", { ttlMs: 600_000 }));
  one.requests = [];
  expect(await one.client.tryAcquire("held")).toMatchObject({ acquired: false });
  await until(() => !one.hasTurn);
  expect(one.requests).toEqual(["turn", "unused"]);
});

test("a writer that gets no turn races, and queues again when it keeps losing", async () => {
  const [one, other] = await twoPrograms();
  one.isTurnTaken = true;
  one.beforeTurn = times(1, () => Promise.reject(new StoreFailure("unavailable", "too long")));
  expect(await one.write()).toEqual(["turn", "won"]);
  expect(await one.write()).toEqual(["won"]);
  one.beforeFrame = times(2, () => other.write("other"));
  expect(await one.write()).toEqual(["lost", "lost", "turn", "won"]);
  one.nowMs += 10_000;
  expect(await one.write()).toEqual(["turn", "won"]);
});

test("a program warns once when many others are ahead of it in turn after turn", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const [one, other] = await twoPrograms();
  one.isTurnTaken = true;
  const counts: number[] = [];
  for (const ahead of [3, 4, 0, 4]) {
    one.beforeTurn = async () => {
      for (let count = 0; count < ahead; count += 1) await other.write("other");
    };
    for (let turn = 0; turn < 10; turn += 1) await one.write();
    counts.push(warn.mock.calls.length);
  }
  expect(counts).toEqual([0, 1, 1, 1]);
  expect(warn.mock.calls[0]?.[0]).toMatch(/too many writers at once.*start 'lockd serve' on it/);
});

test.each(["key", "message"])(
  "a %s's starved renewal asks to go first, and warns",
  async (kind) => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => warn.mockRestore());
    const [one, other] = await twoPrograms();
    await one.client.enqueue("jobs", {});
    const message = await one.client.dequeue("jobs", worker);
    const lease = await one.client.acquire("held", { ttlMs: 600_000 });
    const turn = Promise.withResolvers<void>();
    onTestFinished(() => turn.resolve());
    one.beforeFrame = times(1, () => other.write());
    one.beforeTurn = () => (one.requests.includes("lost") ? turn.promise : Promise.resolve());
    one.requests = [];
    const abort = new AbortController();
    const { signal } = abort;
    const renewal =
      kind === "key"
        ? lease.keepAlive({ ttlMs: 900_000, signal })
        : message?.extend({ byMs: 900_000, signal });
    await until(() => {
      one.nowMs += 10;
      return one.memory.objects.has("renewal-wanted");
    });
    expect(warn).not.toHaveBeenCalled();
    abort.abort();
    await expect(renewal).rejects.toThrow();
    await until(() => warn.mock.calls.length > 0);
    expect(warn.mock.calls[0]?.[0]).toMatch(/too many writers at once/);
  },
);

test("a renewal that has asked and then succeeds removes its hint, and does not warn", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const [one, other] = await twoPrograms();
  const lease = await one.client.acquire("held", { ttlMs: 600_000 });
  const isAsking = (): boolean => one.memory.objects.has("renewal-wanted");
  one.beforeFrame = times(1, () => other.write());
  one.beforeTurn = () =>
    until(() => {
      one.nowMs += 10;
      return !one.requests.includes("lost") || isAsking();
    });
  one.requests = [];
  await lease.keepAlive({ ttlMs: 900_000 });
  expect(one.requests.slice(-3)).toEqual(["lost", "turn", "won"]);
  one.requests = [];
  await until(() => !isAsking());
  expect(warn).not.toHaveBeenCalled();
});

test("a renewal that is given up without other writers does not warn", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const alone = new Program(new MemoryBlobs(Date.now));
  const lease = await alone.client.acquire("held", { ttlMs: 600_000 });
  const abort = new AbortController();
  alone.beforeFrame = async () => abort.abort();
  await expect(lease.keepAlive({ ttlMs: 900_000, signal: abort.signal })).rejects.toThrow();
  await alone.write();
  expect(warn).not.toHaveBeenCalled();
});

/** Both programs know the jobs 1 to 9, and the other takes `count` of them before the next turn. */
async function rivals(count: number) {
  const [one, other] = await twoPrograms();
  const jobs = Array.from({ length: 9 }, (_, at) => ({ payload: `${at + 1}` }));
  await one.client.enqueueMany("jobs", jobs);
  const compete = (): void => {
    one.isTurnTaken = true;
    one.beforeTurn = times(1, async () => {
      for (let left = count; left > 0; left -= 1) await other.client.dequeue("jobs", worker);
    });
    one.requests = [];
  };
  return { one, compete };
}

test("a dequeue chooses its message within the turn", async () => {
  const { one, compete } = await rivals(3);
  compete();
  expect(await (await one.client.dequeue("jobs", worker))?.payload.text()).toBe("4");
  expect(one.requests).toEqual(["turn", "won"]);
});

test("a dequeue finds the queue empty in its turn", async () => {
  const { one, compete } = await rivals(9);
  compete();
  expect(await one.client.dequeue("jobs", worker)).toBeNull();
  expect(one.requests).not.toContain("won");
});

test("a dequeue gets the message that it was offered before its turn", async () => {
  const [one, other] = await twoPrograms();
  await other.client.enqueue("jobs", "only");
  one.isTurnTaken = true;
  expect(await (await one.client.dequeue("jobs", worker))?.payload.text()).toBe("only");
});

test("a dequeue fails if the store fails while it waits for its turn", async () => {
  const { one, compete } = await rivals(0);
  compete();
  one.beforeTurn = async () => {
    one.failure = new StoreFailure("failed", "broken");
    throw one.failure;
  };
  await expect(one.client.dequeue("jobs", worker)).rejects.toThrow("broken");
});

test.for([false, true])("a burst of dequeues gets all messages (turns: %s)", async (hasTurns) => {
  const [one, other] = await twoPrograms();
  const jobs = Array.from({ length: 400 }, () => ({ payload: "x" }));
  await other.client.enqueueMany("jobs", jobs);
  one.isTurnTaken = hasTurns;
  const messages = await Promise.all(jobs.map(() => one.client.dequeue("jobs", worker)));
  expect(messages.filter((message) => message === null)).toHaveLength(0);
  expect(await one.client.dequeue("jobs", worker)).toBeNull();
});

test("an ack and the worker's next job share one turn", async () => {
  const { one, compete } = await rivals(3);
  const seen: string[] = [];
  const second = Promise.withResolvers<string[]>();
  const group = startConsumers(one.client, [
    {
      queue: "jobs",
      async handler({ message }) {
        if (seen.push(await message.payload.text()) === 1) compete();
        else second.resolve([...one.requests]);
      },
    },
  ]);
  expect(await second.promise).toEqual(["turn", "won"]);
  await group.drain();
  expect(seen.slice(0, 2)).toEqual(["1", "5"]);
});
