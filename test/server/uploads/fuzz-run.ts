/** One seed of the upload fuzzer: a server, its clients, and the check for leftovers at the end. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { vi } from "vitest";
import { Pool } from "../../../src/engine/pool.ts";
import type { Blobs } from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import { PartBuffer } from "../../../src/features/shared-log/storage/log/part-buffer.ts";
import { createClient } from "../../../src/index.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import { telemetryOf } from "../../../src/ports/telemetry.ts";
import { ServerCertificates } from "../../../src/server/node/certificates.ts";
import { type ServingNode, startNode } from "../../../src/server/node/node.ts";
import { Router } from "../../../src/server/router.ts";
import { openStore } from "../../../src/storage/open.ts";
import type { Rng } from "../../sim/rng.ts";
import { nodeOptionsOf } from "../../support/fleet.ts";
import { until } from "../../support/until.ts";
import { serverBundle, user } from "../tls/tls-fixture.ts";
import { Http2Client, presenting } from "../tls-clients.ts";
import { drawRound, inlineBytesMax, keys } from "./fuzz-draws.ts";
import { contentsOf, type FuzzClient, playRound, stateOf } from "./fuzz-round.ts";
import { firstState, KeyModel } from "./key-model.ts";
import { contentFiles, openSpoolFiles, overHttp1 } from "./open-request.ts";

const clientCount = 4;
const turnsPerClient = 6;

export interface FuzzedStore {
  readonly url: string;
  readonly env?: NodeJS.ProcessEnv;
  /** Replaces the bucket that `url` names. */
  readonly blobs?: Blobs;
}

export class FuzzRun {
  /** In the order in which it happened. */
  readonly events: string[] = [];
  readonly #store: FuzzedStore;
  readonly #directory: string;
  readonly #nodeOptions: ReturnType<typeof nodeOptionsOf>;
  readonly #models = { a: new KeyModel(), b: new KeyModel() };
  readonly #errors: unknown[] = [];
  readonly #requests = vi.spyOn(Router.prototype, "handle");
  readonly #pools = vi.spyOn(Pool.prototype, "take");
  readonly #buffersUsed = vi.spyOn(PartBuffer.prototype, "add");
  readonly #buffersClosed = vi.spyOn(PartBuffer.prototype, "close");
  readonly #closers: (() => unknown)[] = [];

  constructor(store: FuzzedStore, directory: string, isEncrypted: boolean) {
    this.#store = store;
    this.#directory = directory;
    writeFileSync(`${directory}/server.pem`, serverBundle.pem, { mode: 0o600 });
    writeFileSync(`${directory}/client.pem`, user.pem, { mode: 0o600 });
    const settings = {
      store: store.url,
      listen: "127.0.0.1:0",
      bundle: `${directory}/server.pem`,
      "disable-storage-encryption": String(!isEncrypted),
      "drain-grace": "0s",
      "ha-lease-ttl": "10m",
      // The late uploads stand still for a whole round, on a machine with any load.
      "body-idle-timeout": "30m",
      // Some uploads to a log then go through temporary files.
      "s3-encrypt-buffer-budget": "256KiB",
    };
    this.#nodeOptions = nodeOptionsOf(settings, { env: store.env ?? {} });
  }

  /** @throws the first thing that the model does not allow */
  async run(rng: Rng): Promise<void> {
    try {
      const node = await this.#start();
      await this.#play(node, rng);
      await this.#checkIdle(node);
      await this.#close();
      const stored = await this.#storedBodies();
      assert.equal(stored, await this.#readBack(await this.#start()), "bodies in the store");
      assert.deepEqual(this.#errors, []);
    } finally {
      await this.#close();
      vi.restoreAllMocks();
    }
  }

  async #start(): Promise<ServingNode> {
    const nodeOptions = this.#nodeOptions;
    const telemetry = telemetryOf((level) => (_sys, event, fields) => {
      if (level === "error") this.#errors.push({ event, ...fields });
    });
    const certificates = nodeOptions.tls && new ServerCertificates(nodeOptions.tls, telemetry);
    const onBug = (): void => void this.#errors.push("a broken invariant");
    const parts = { telemetry, certificates, onBug, blobs: this.#store.blobs };
    const node = await startNode(nodeOptions, {
      ...parts,
      clock: new SystemClock(),
      version: "1.2.3",
    });
    assert(node !== undefined);
    this.#closers.push(node.stop);
    return node;
  }

  #connect({ server }: ServingNode, wire: "first" | "never"): FuzzClient {
    const [url = ""] = server.endpoints;
    const bundlePath = `${this.#directory}/client.pem`;
    const limits = { httpTimeoutMs: 120_000, closeTimeoutMs: 120_000 };
    const library = createClient({ endpoints: url, bundlePath, wire, ...limits });
    const http2 = new Http2Client(url, presenting(user));
    this.#closers.push(
      () => library.close(),
      () => http2.session.destroy(),
    );
    const { calls, results } = this.#requests.mock;
    return {
      library,
      http2,
      http1: overHttp1(url, presenting(user)),
      handled: (id) =>
        results[calls.findLastIndex(([{ headers }]) => headers["x-correlation-id"] === id)]?.value,
      note: (event) => void this.events.push(event),
    };
  }

  async #play(node: ServingNode, rng: Rng): Promise<void> {
    // A key without a state tells no version, and has no etag for a condition.
    for (const key of keys) {
      const lease = await node.lockd.acquire({ key, owner: "first" });
      await node.lockd.update({ ...lease, release: "commit" }, Buffer.from(firstState));
    }
    const clients = Array.from({ length: clientCount }, async (_, index) => {
      const rounds = Array.from({ length: turnsPerClient }, () => drawRound(rng));
      const client = this.#connect(node, index % 2 === 0 ? "first" : "never");
      for (const round of rounds) {
        await playRound(client, this.#models[round.key], round);
        for (const key of keys) {
          await this.#models[key].read(async () => stateOf(await client.library.get(key)));
        }
      }
    });
    await Promise.all(clients);
  }

  async #checkIdle({ server, lockd }: ServingNode): Promise<void> {
    await until(() => assert.deepEqual(server.suspects(), []));
    for (const key of keys) {
      const { held, staged, waiters } = await lockd.status({ key });
      assert.deepEqual({ held, staged, waiters }, { held: false, staged: false, waiters: 0 });
    }
    const pools = new Set(this.#pools.mock.contexts as Pool[]);
    assert(pools.size > 0, "nobody has waited");
    for (const { used } of pools) assert.equal(used, 0, "places of a pool are still taken");
    assert.deepEqual(openSpoolFiles(), []);
    // The garbage collector closes a forgotten file too, but returns no memory to the budget.
    const closed = new Set(this.#buffersClosed.mock.contexts);
    const isClosed = this.#buffersUsed.mock.contexts.every((buffer) => closed.has(buffer));
    assert(isClosed, "the buffer of an upload is still open");
  }

  /** Counts them while no server runs. */
  async #storedBodies(): Promise<number> {
    const { url, blobs } = this.#store;
    const { encryption, blobs: settings } = this.#nodeOptions;
    // Before it is opened, which would remove temporary files.
    const files = contentFiles(`${this.#directory}/store`).length;
    const log = { settings, ports: blobs && { blobs } };
    const store = await openStore(url, { accessMode: "multi-process", encryption, log });
    try {
      return Math.max(files, (await store.listStreams("", { limit: 1_000 })).names.length);
    } finally {
      await store.close();
    }
  }

  /** Judges what a new server finds. @returns the number of bodies that the keys refer to */
  async #readBack(node: ServingNode): Promise<number> {
    const { library } = this.#connect(node, "never");
    let bodies = 0;
    for (const key of keys) {
      const session = await library.acquire({ key, owner: "last", ttlMs: 600_000, waitMs: "none" });
      this.#models[key].granted(session.fencingToken);
      const { attachment } = this.#models[key].found(await contentsOf(session));
      if (attachment !== "") bodies += 1;
      if (((await session.getBytes())?.length ?? 0) > inlineBytesMax) bodies += 1;
      await session.release();
    }
    return bodies;
  }

  async #close(): Promise<void> {
    for (const close of this.#closers.splice(0).reverse()) await close();
  }
}
