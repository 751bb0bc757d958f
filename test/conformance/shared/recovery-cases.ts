/** What a server's successor finds. The servers are processes of the built program. */
import { rmSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { variableOf } from "../../../src/cli/connection/config-file.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { createClient } from "../../../src/index.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { Place, type Started } from "../../e2e/lockd-process.ts";
import type { SharedStore } from "../../support/shared-stores.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { addressOf, bytesOf, freshKey, json, patient, refusal, Story } from "../lockd-suite.ts";
import { Shelf } from "../query-cases.ts";
import { QueueStory, textOf } from "../queue-story.ts";
import { large, stage } from "./large-body.ts";
import { serverSettings } from "./open-store.ts";

const random = systemRandom();

/** Runs before the restart, and returns the part that runs after it. */
type RecoveryCase = (story: Story, endpoint: string) => Promise<() => Promise<void>>;

const cases: Record<string, RecoveryCase> = {
  async "a lease is still held, and its holder commits what it had staged"(story) {
    const [key, before, staged] = [freshKey(), large("before"), large("staged")];
    await story.commit(key, before);
    const lease = await stage(story, staged, { key });
    return async () => {
      expect(await refusal(story.acquire({ key, owner: "other" }))).toBe("waiting");
      expect(await story.publicText(key)).toBe(before);
      expect(await story.leasedText(lease)).toBe(staged);
      await story.lockd.keepAlive({ ...lease, ttlSeconds: 600 });
      await story.lockd.release(lease);
      expect(await story.publicText(key)).toBe(staged);
    };
  },

  async "a lease expires without a commit, and the next token is higher"(story) {
    const lease = await stage(story, large("never committed"));
    await story.lockd.keepAlive({ ...lease, ttlSeconds: 1 });
    return async () => {
      const next = await story.acquire({ key: lease.key, blockSeconds: 120 });
      expect(next.fencingToken).toBe(2);
      expect(await story.leasedText(addressOf(next))).toBeUndefined();
      expect(await refusal(story.lockd.update(lease, json({})))).toBe("lease_required");
    };
  },

  async "tokens and versions go on, also on a key whose state was removed"(story) {
    const key = freshKey();
    await story.commit(key, { n: 1 });
    const lease = addressOf(await story.acquire({ key }));
    await story.lockd.remove(lease);
    await story.lockd.release(lease);
    return async () => {
      expect(await story.publicText(key)).toBeUndefined();
      expect(await story.acquire({ key })).toMatchObject({ fencingToken: 3, version: 2 });
    };
  },

  async "an attachment is whole"(story) {
    const [lease, body] = [addressOf(await story.acquire()), large("attached")];
    await story.lockd.attachments.attach({ ...lease, name: "a" }, json(body));
    await story.lockd.release(lease);
    return async () => {
      const address = { key: lease.key, name: "a", public: true };
      const found = await story.lockd.attachments.retrieve(address);
      expect((await bytesOf(found.body)).toString()).toBe(body);
    };
  },

  async "a staged transaction shows nothing until it commits, and then everything"(story) {
    const txn = await stagedTransaction(story);
    return async () => {
      await txn.expectNothing();
      await txn.decide("commit");
      await txn.expectEverything();
    };
  },

  async "a staged transaction can be rolled back"(story) {
    const txn = await stagedTransaction(story);
    return async () => {
      await txn.decide("rollback");
      await txn.expectNothing();
      for (const key of txn.keys) expect((await story.acquire({ key })).fencingToken).toBe(2);
    };
  },

  async "decided transactions keep their outcomes"(story) {
    const [made, undone] = await Promise.all([stagedTransaction(story), stagedTransaction(story)]);
    await Promise.all([made.decide("commit"), undone.decide("rollback")]);
    return async () => {
      expect(await refusal(made.decide("rollback"))).toBe("txn_conflict");
      expect(await refusal(undone.decide("commit"))).toBe("txn_conflict");
      await made.expectEverything();
      await undone.expectNothing();
    };
  },

  async "a message in flight stays with its consumer, or comes again when that is gone"(story) {
    const [queue, abandoned] = [new QueueStory(story), large("abandoned")];
    for (const text of ["done", "kept", abandoned, "waiting"]) await queue.put(text);
    await queue.ack(await queue.take());
    const [kept, lost] = [await queue.take(), await queue.take()];
    await Promise.all([textOf(kept), textOf(lost)]);
    return async () => {
      expect(await textOf(await queue.take())).toBe("waiting");
      await queue.expectEmpty();
      await queue.ack(kept);
      await queue.shorten(lost);
      const again = await queue.take();
      expect([again.messageId, again.attempts]).toEqual([lost.messageId, 2]);
      expect(await textOf(again)).toBe(abandoned);
    };
  },

  async "the index and a scan find what was committed last"(story) {
    const shelf = await Shelf.indexed(story);
    await Promise.all([shelf.commit("a", large("old")), shelf.commit("b", { label: "old" })]);
    expect(await shelf.keys("/label=old", { refresh: "wait_for" })).toEqual(["a", "b"]);
    await shelf.commit("a", large("new"));
    return async () => {
      for (const engine of ["index", "scan"]) {
        await shelf.configure(engine, "none");
        expect(await shelf.keys("/label=new", { refresh: "wait_for" })).toEqual(["a"]);
        expect(await shelf.keys("/label=old")).toEqual(["b"]);
      }
    };
  },

  async "updates that are under way count exactly once"(story, endpoints) {
    // The retries have to outlast the restart.
    const client = createClient({ ...patient, endpoints, failureRetries: -1 });
    const request = { key: freshKey(), owner: "w", ttlMs: 600_000, waitMs: "forever" } as const;
    let [count, countMax] = [0, Infinity];
    const counting = (async () => {
      for (; count < countMax; count += 1) {
        await client.acquireForUpdate(request, async (lease) => {
          await lease.save((await lease.loadOr(0)) + 1);
        });
      }
    })().finally(() => client.close());
    await Promise.race([counting, until(() => count > 0)]);
    return async () => {
      countMax = count + 2;
      await counting;
      expect(await story.publicText(request.key)).toBe(String(count));
    };
  },
};

/** Two states and a message. */
async function stagedTransaction(story: Story) {
  const [txnId, queue, texts] = [random.xid(), new QueueStory(story), [large("txn"), "1"]];
  const leases = await Promise.all(texts.map((text) => stage(story, text, { txnId })));
  await queue.put("sent", { txnId });
  const keys = leases.map(({ key }) => key);
  const states = () => Promise.all(keys.map((key) => story.publicText(key)));
  return {
    keys,
    decide: (state: string) => story.lockd.transactions.decide({ txnId, state }),
    async expectNothing() {
      expect(await states()).toEqual([undefined, undefined]);
      await queue.expectEmpty();
    },
    async expectEverything() {
      expect(await states()).toEqual(texts);
      expect(await textOf(await queue.take())).toBe("sent");
      await queue.expectEmpty();
    },
  };
}

/** `lockd serve` behind a proxy, so that it keeps its address and nobody else can take the port. */
class RestartingServer {
  readonly #place = new Place();
  readonly #cache = path.join(this.#place.directory, "cache");
  readonly #store: SharedStore;
  readonly #proxy: TcpProxy;
  #process: Started | undefined;

  constructor(store: SharedStore, proxy: TcpProxy) {
    this.#store = store;
    this.#proxy = proxy;
    for (const name of Object.keys(this.#place.env)) {
      if (/^(AWS|AZURE)_/.test(name)) delete this.#place.env[name];
    }
  }

  async start(): Promise<void> {
    // Not as flags, which other users can see: the URL may hold a SAS token.
    const settings = { ...serverSettings, store: this.#store.url, self: this.#proxy.url };
    const variables = Object.entries(settings).map(([name, text]) => [variableOf(name), text]);
    const env = {
      ...this.#store.env,
      ...Object.fromEntries(variables),
      LOCKD_CACHE_DIR: this.#cache,
    };
    this.#process = this.#place.start(["serve"], { env });
    await this.#process.says('"active":true');
    this.#proxy.serverUrl = /"address":"(http:[^"]+)"/.exec(this.#process.stderr())?.[1];
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    this.#proxy.serverUrl = undefined;
    this.#process?.child.kill(signal);
    const ended = await this.#process?.ended;
    if (signal === "SIGTERM") expect(ended?.code, ended?.stderr).toBe(0);
  }

  /** Fails if there is none, since keeping it would then prove nothing. */
  deleteCache(): void {
    rmSync(this.#cache, { recursive: true });
  }

  async close(): Promise<void> {
    await this.end("SIGKILL");
    await this.#proxy.close();
    this.#place.remove();
  }
}

const restarts = [
  ["a crash, with the cache", "SIGKILL", true],
  ["a crash, without the cache", "SIGKILL", false],
  ["a stop, with the cache", "SIGTERM", true],
  ["a stop, without the cache", "SIGTERM", false],
] as const;

export function describeRecovery(store: SharedStore): void {
  describe.concurrent("recovery", () => {
    const story = new Story();
    let server: RestartingServer;
    let endpoints: string;
    beforeAll(async () => {
      const proxy = await TcpProxy.before();
      [server, endpoints] = [new RestartingServer(store, proxy), proxy.url];
      const lockd = new HttpLockd({ ...patient, endpoints });
      story.lockd = lockd;
      await server.start();
      return () => lockd.close();
    });
    afterAll(() => server?.close());

    for (const [name, signal, keepsCache] of restarts) {
      describe(`after ${name}`, { concurrent: false }, () => {
        let results: Promise<void>[] = [];
        beforeAll(async () => {
          const firstParts = Object.values(cases).map((firstPart) => firstPart(story, endpoints));
          const secondParts = await Promise.all(firstParts);
          await server.end(signal);
          if (!keepsCache) server.deleteCache();
          await server.start();
          // At once, since a test may have to wait for its turn while the leases run.
          results = secondParts.map((secondPart) => secondPart());
          for (const result of results) result.catch(() => {});
        });
        for (const [at, title] of Object.keys(cases).entries()) test(title, () => results[at]);
      });
    }
  });
}
