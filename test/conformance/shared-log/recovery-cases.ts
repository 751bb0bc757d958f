/** What a server's successor finds. The servers are processes of the built program. */
import { rmSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { variableOf } from "../../../src/cli/connection/config-file.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { createClient } from "../../../src/index.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { type RunningProcess, Sandbox } from "../../e2e/sandbox.ts";
import type { SharedStore } from "../../support/shared-stores.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import {
  addressOf,
  bytesOf,
  freshKey,
  json,
  LockdFixture,
  patient,
  refusal,
} from "../lockd-suite.ts";
import { Dataset } from "../query-cases.ts";
import { QueueFixture, textOf } from "../queue-fixture.ts";
import { large, stage } from "./large-body.ts";
import { serverSettings } from "./open-store.ts";

const random = systemRandom();

/** Runs before the restart, and returns the part that runs after it. */
type RecoveryCase = (fixture: LockdFixture, endpoint: string) => Promise<() => Promise<void>>;

const cases: Record<string, RecoveryCase> = {
  async "a lease is still held, and its holder commits what it had staged"(fixture) {
    const key = freshKey();
    const before = large("before");
    const staged = large("staged");
    await fixture.commit(key, before);
    const lease = await stage(fixture, staged, { key });
    return async () => {
      expect(await refusal(fixture.acquire({ key, owner: "other" }))).toBe("waiting");
      expect(await fixture.publicText(key)).toBe(before);
      expect(await fixture.leasedText(lease)).toBe(staged);
      await fixture.lockd.keepAlive({ ...lease, ttlSeconds: 600 });
      await fixture.lockd.release(lease);
      expect(await fixture.publicText(key)).toBe(staged);
    };
  },

  async "a lease expires without a commit, and the next token is higher"(fixture) {
    const lease = await stage(fixture, large("never committed"));
    await fixture.lockd.keepAlive({ ...lease, ttlSeconds: 1 });
    return async () => {
      const next = await fixture.acquire({ key: lease.key, blockSeconds: 120 });
      expect(next.fencingToken).toBe(2);
      expect(await fixture.leasedText(addressOf(next))).toBeUndefined();
      expect(await refusal(fixture.lockd.update(lease, json({})))).toBe("lease_required");
    };
  },

  async "tokens and versions go on, also on a key whose state was removed"(fixture) {
    const key = freshKey();
    await fixture.commit(key, { n: 1 });
    const lease = addressOf(await fixture.acquire({ key }));
    await fixture.lockd.remove(lease);
    await fixture.lockd.release(lease);
    return async () => {
      expect(await fixture.publicText(key)).toBeUndefined();
      expect(await fixture.acquire({ key })).toMatchObject({ fencingToken: 3, version: 2 });
    };
  },

  async "an attachment is whole"(fixture) {
    const lease = addressOf(await fixture.acquire());
    const body = large("attached");
    await fixture.lockd.attachments.attach({ ...lease, name: "a" }, json(body));
    await fixture.lockd.release(lease);
    return async () => {
      const address = { key: lease.key, name: "a", public: true };
      const found = await fixture.lockd.attachments.retrieve(address);
      expect((await bytesOf(found.body)).toString()).toBe(body);
    };
  },

  async "a staged transaction shows nothing until it commits, and then everything"(fixture) {
    const txn = await stagedTransaction(fixture);
    return async () => {
      await txn.expectNothing();
      await txn.decide("commit");
      await txn.expectEverything();
    };
  },

  async "a staged transaction can be rolled back"(fixture) {
    const txn = await stagedTransaction(fixture);
    return async () => {
      await txn.decide("rollback");
      await txn.expectNothing();
      for (const key of txn.keys) expect((await fixture.acquire({ key })).fencingToken).toBe(2);
    };
  },

  async "decided transactions keep their outcomes"(fixture) {
    const [made, undone] = await Promise.all([
      stagedTransaction(fixture),
      stagedTransaction(fixture),
    ]);
    await Promise.all([made.decide("commit"), undone.decide("rollback")]);
    return async () => {
      expect(await refusal(made.decide("rollback"))).toBe("txn_conflict");
      expect(await refusal(undone.decide("commit"))).toBe("txn_conflict");
      await made.expectEverything();
      await undone.expectNothing();
    };
  },

  async "a message in flight stays with its consumer, or comes again when that is gone"(fixture) {
    const queue = new QueueFixture(fixture);
    const abandoned = large("abandoned");
    for (const text of ["done", "kept", abandoned, "waiting"]) await queue.put(text);
    await queue.ack(await queue.take());
    const kept = await queue.take();
    const lost = await queue.take();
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

  async "the index and a scan find what was committed last"(fixture) {
    const dataset = await Dataset.indexed(fixture);
    await Promise.all([dataset.commit("a", large("old")), dataset.commit("b", { label: "old" })]);
    expect(await dataset.keys("/label=old", { refresh: "wait_for" })).toEqual(["a", "b"]);
    await dataset.commit("a", large("new"));
    return async () => {
      for (const engine of ["index", "scan"]) {
        await dataset.configure(engine, "none");
        expect(await dataset.keys("/label=new", { refresh: "wait_for" })).toEqual(["a"]);
        expect(await dataset.keys("/label=old")).toEqual(["b"]);
      }
    };
  },

  async "updates that are under way count exactly once"(fixture, endpoints) {
    // The retries have to outlast the restart.
    const client = createClient({ ...patient, endpoints, failureRetries: -1 });
    const request = { key: freshKey(), owner: "w", ttlMs: 600_000, waitMs: "forever" } as const;
    let count = 0;
    let countMax = Infinity;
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
      expect(await fixture.publicText(request.key)).toBe(String(count));
    };
  },
};

/** Two states and a message. */
async function stagedTransaction(fixture: LockdFixture) {
  const txnId = random.xid();
  const queue = new QueueFixture(fixture);
  const texts = [large("txn"), "1"];
  const leases = await Promise.all(texts.map((text) => stage(fixture, text, { txnId })));
  await queue.put("sent", { txnId });
  const keys = leases.map(({ key }) => key);
  const states = () => Promise.all(keys.map((key) => fixture.publicText(key)));
  return {
    keys,
    decide: (state: string) => fixture.lockd.transactions.decide({ txnId, state }),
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
  readonly #sandbox = new Sandbox();
  readonly #cache = path.join(this.#sandbox.directory, "cache");
  readonly #store: SharedStore;
  readonly #proxy: TcpProxy;
  #process: RunningProcess | undefined;

  constructor(store: SharedStore, proxy: TcpProxy) {
    this.#store = store;
    this.#proxy = proxy;
    for (const name of Object.keys(this.#sandbox.env)) {
      if (/^(AWS|AZURE)_/.test(name)) delete this.#sandbox.env[name];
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
    this.#process = this.#sandbox.start(["serve"], { env });
    await this.#process.waitForStderr('"active":true');
    this.#proxy.serverUrl = /"address":"(http:[^"]+)"/.exec(this.#process.stderr())?.[1];
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    this.#proxy.serverUrl = undefined;
    this.#process?.child.kill(signal);
    const ended = await this.#process?.ended;
    if (signal === "SIGTERM") expect(ended?.code, ended?.stderr).toBe(0);
  }

  /** Fails if there is no cache, since a restart that keeps it would then prove nothing. */
  deleteCache(): void {
    rmSync(this.#cache, { recursive: true });
  }

  async close(): Promise<void> {
    await this.end("SIGKILL");
    await this.#proxy.close();
    this.#sandbox.remove();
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
    const fixture = new LockdFixture();
    let server: RestartingServer;
    let endpoints: string;
    beforeAll(async () => {
      const proxy = await TcpProxy.before();
      server = new RestartingServer(store, proxy);
      endpoints = proxy.url;
      const lockd = new HttpLockd({ ...patient, endpoints });
      fixture.lockd = lockd;
      await server.start();
      return () => lockd.close();
    });
    afterAll(() => server?.close());

    for (const [name, signal, keepsCache] of restarts) {
      describe(`after ${name}`, { concurrent: false }, () => {
        let results: Promise<void>[] = [];
        beforeAll(async () => {
          const firstParts = Object.values(cases).map((firstPart) => firstPart(fixture, endpoints));
          const secondParts = await Promise.all(firstParts);
          await server.end(signal);
          if (!keepsCache) server.deleteCache();
          await server.start();
          // Run at once, since a test may be queued behind others while the leases run out.
          results = secondParts.map((secondPart) => secondPart());
          for (const result of results) result.catch(() => {});
        });
        for (const [at, title] of Object.keys(cases).entries()) test(title, () => results[at]);
      });
    }
  });
}
