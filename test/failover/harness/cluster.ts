/**
 * A cluster of real `lockd serve` processes on loopback, with mutual TLS. Needs `npm run build`.
 *
 * @example
 * const cluster = await Cluster.start({ islands: [disk, disk], witness: "disk" });
 * await (await cluster.leader()).server.kill();
 * await cluster.restore();
 * await cluster.close();
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../../examples/support/free-port.ts";
import type { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { readCredentials } from "../../../src/security/client-credentials.ts";
import { TestCa } from "../../support/certificates.ts";
import { waitFailure } from "../../support/flaky.ts";
import { checkoutOf, type Release } from "../../support/releases.ts";
import { Network } from "./network.ts";
import { Server } from "./server.ts";
import { type StoreKind, storeKinds } from "./stores.ts";

export const currentProgram = path.join(import.meta.dirname, "../../../bin/lockd.js");

/** Only ends what hangs: no event that a test waits for takes this long on a busy machine. */
const waitMsMax = 150_000;

/** Polls of all servers are costly, so the pause grows with the time that one poll takes. */
const pollMs = { least: 100, most: 2_000 };

export interface ClusterOptions {
  /** They are named a, b, c, and their servers a1, a2. A store in memory has one server. */
  readonly islands: readonly { readonly store: StoreKind; readonly servers: number }[];
  /** With a witness all islands vote, so their number must be even. */
  readonly witness?: StoreKind | undefined;
  /**
   * By default the leader's lease is 2 s (6 s among ten servers), an owner's lease is 5 s, a stop
   * does not drain, and the servers have gates. True leaves all that as users have it.
   */
  readonly hasDefaultTimings?: boolean | undefined;
  /**
   * The release that all servers run at first; default: this checkout. The cluster's clients are of
   * that release too, because a client refuses an older server.
   */
  readonly startsOn?: Release | undefined;
  /** Where the stores of the kind "shared directory" go. They are not deleted there. */
  readonly mount?: string | undefined;
  /** A command that executes the server of this name in its own process, such as `nsenter`. */
  readonly launcherOf?: ((server: string) => readonly string[]) | undefined;
  /** Added for every server. */
  readonly nodeOptions?: readonly string[] | undefined;
  readonly flags?: readonly string[] | undefined;
  readonly env?: Readonly<Record<string, string>> | undefined;
}

export interface Island {
  readonly name: string;
  readonly store: StoreKind;
  readonly servers: readonly Server[];
  readonly endpoints: readonly string[];
  /** A client of all its servers. It may coordinate, and it does not retry. */
  readonly lockd: HttpLockd;
  /** The same with the certificate that may not coordinate. */
  readonly ordinary: HttpLockd;
  /** Set when the cluster has started. */
  backendHash: string;
}

export interface Leader {
  readonly server: Server;
  readonly island: Island;
  readonly term: number;
}

export class Cluster {
  readonly directory = mkdtempSync(path.join(tmpdir(), "lockd-failover-"));
  /** Bundles with all rights on data. Only the coordinator may decide a transaction by its id. */
  readonly bundles = {
    client: path.join(this.directory, "client.pem"),
    coordinator: path.join(this.directory, "tc-client.pem"),
  };
  readonly islands: Island[] = [];
  readonly network = new Network();
  readonly #clients: HttpLockd[] = [];
  readonly #program: string;
  readonly #Client: typeof HttpLockd;
  #isClosed = false;

  private constructor(program: string, Client: typeof HttpLockd) {
    this.#program = program;
    this.#Client = Client;
  }

  /** Resolves when all islands have joined, the voters vote, and there is a leader. */
  static async start(options: ClusterOptions): Promise<Cluster> {
    const checkout = await checkoutOf(options.startsOn ?? "this checkout");
    const client = await import(path.join(checkout, "src/client/transports/http/http-lockd.ts"));
    const cluster = new Cluster(path.join(checkout, "bin/lockd.js"), client.HttpLockd);
    try {
      await cluster.#start(options);
      return cluster;
    } catch (cause) {
      const hasLogs = cluster.servers.length > 0;
      await cluster.close({ keepFiles: hasLogs });
      if (!hasLogs) throw cause;
      throw new Error(`the cluster in ${cluster.directory} did not start`, { cause });
    }
  }

  get servers(): readonly Server[] {
    return this.islands.flatMap(({ servers }) => servers);
  }

  /** Neither down nor frozen. */
  get running(): readonly Server[] {
    return this.servers.filter(({ state }) => state === "running");
  }

  /** A client that does not retry, and that is closed with the cluster. */
  client(endpoints: string | readonly string[], bundle = this.bundles.coordinator): HttpLockd {
    const credentials = readCredentials(bundle);
    const limits = { httpTimeoutMs: 60_000, keepAliveTimeoutMs: 60_000, closeTimeoutMs: 60_000 };
    const lockd = new this.#Client({
      endpoints,
      credentials,
      wire: "never",
      failureRetries: 0,
      ...limits,
    });
    this.#clients.push(lockd);
    return lockd;
  }

  /**
   * Polls until `condition` returns something other than `false` without throwing.
   * @throws at once if a server has ended by itself, or the cluster is closed
   */
  async until<T>(what: string, condition: () => T | Promise<T>): Promise<Exclude<T, false>> {
    const endMs = performance.now() + waitMsMax;
    for (let cause: unknown; ;) {
      this.checkAlive();
      const startMs = performance.now();
      if (startMs > endMs) throw waitFailure(what, cause);
      try {
        const found = await condition();
        if (found !== false) return found as Exclude<T, false>;
      } catch (error) {
        cause = error;
      }
      await sleep(Math.min(pollMs.least + 2 * (performance.now() - startMs), pollMs.most));
    }
  }

  /** @throws if a server has ended by itself, or the cluster is closed */
  checkAlive(): void {
    if (this.#isClosed) throw new Error("the cluster is closed");
    for (const { crash } of this.servers) if (crash !== undefined) throw crash;
  }

  /** Waits until these servers all name the same one of them as the leader, with a live lease. */
  leader(among: readonly Server[] = this.running): Promise<Leader> {
    return this.until("a leader", () => this.#agreedLeader(among));
  }

  /** Waits until a running server owns the island's store. */
  owner({ name, servers }: Island): Promise<Server> {
    return this.until(`an owner of ${name}`, async () => {
      for (const server of servers.filter(({ state }) => state === "running")) {
        if ((await server.lockd.haStatus()).active) return server;
      }
      return false;
    });
  }

  /** Makes the island's owner the leader, by cutting the calls of all others until it has won. */
  async elect(island: Island): Promise<Leader> {
    for (;;) {
      const leader = await this.leader();
      if (leader.island === island) return leader;
      const others = this.servers.filter((server) => !island.servers.includes(server));
      this.network.cut(others, this.servers, "reset");
      await this.leader(island.servers.filter(({ state }) => state === "running"));
      await this.restore();
    }
  }

  /** Heals all links, thaws and starts all servers, and waits until the cluster is whole again. */
  async restore(): Promise<Leader> {
    this.network.heal();
    for (const server of this.servers) server.thaw();
    for (const { store, servers } of this.islands) {
      // A store in memory would come back as another island.
      if (store === "memory") continue;
      for (const server of servers) if (server.state === "down") server.start();
    }
    return await this.#untilWhole();
  }

  /** Kills the servers, and deletes their stores and logs unless `keepFiles` is set. */
  async close({ keepFiles = false } = {}): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.servers.map((server) => server.kill()));
    await Promise.all([this.network.close(), ...this.#clients.map((client) => client.close())]);
    if (!keepFiles) rmSync(this.directory, { recursive: true, force: true });
  }

  async #start(options: ClusterOptions): Promise<void> {
    const shared = path.join(options.mount ?? tmpdir(), path.basename(this.directory));
    const open = (kind: StoreKind, name: string) => {
      const parent = kind === "shared directory" ? shared : this.directory;
      return storeKinds[kind](path.join(parent, `store-${name}`));
    };
    const witness = options.witness && (await open(options.witness, "witness"));
    const planned = [];
    const taken = new Set<number>();
    for (const [index, { store, servers }] of options.islands.entries()) {
      const name = String.fromCharCode("a".charCodeAt(0) + index);
      const before = taken.size;
      while (taken.size < before + servers) taken.add(await freePort());
      const endpoints = [...taken].slice(before).map((port) => `https://127.0.0.1:${port}`);
      planned.push({ name, store, endpoints, place: await open(store, name) });
    }
    const urls = planned.flatMap(({ endpoints }) => endpoints);
    await this.network.connect(urls);
    const ca = await TestCa.make();
    saveBundle(this.bundles.client, await ca.client({ ALL: "rw" }));
    saveBundle(this.bundles.coordinator, await ca.tcClient());
    for (const { name, store, endpoints, place } of planned) {
      const flags = ["--store", place.url, "--join", urls.join(), ...(options.flags ?? [])];
      const env = { ...witness?.env, ...place.env, ...options.env };
      const servers = endpoints.map((url, index) =>
        this.#define(`${name}${index + 1}`, url, { ...options, flags, env }),
      );
      for (const { bundle } of servers) saveBundle(bundle, await ca.server());
      const lockd = this.client(endpoints);
      const ordinary = this.client(endpoints, this.bundles.client);
      this.islands.push({ name, store, servers, endpoints, lockd, ordinary, backendHash: "" });
    }
    for (const server of this.servers) server.start();
    for (const island of this.islands) {
      const status = await this.until(island.name, () => island.lockd.islands.status({}));
      island.backendHash = status.backendHash;
    }
    if (witness !== undefined) await this.#addWitness(witness.url);
    await this.#untilWhole();
  }

  #define(name: string, url: string, options: ClusterOptions): Server {
    const directory = path.join(this.directory, name);
    // Each server calls every other once in a lease, which a busy machine must have time for.
    const servers = options.islands.reduce((sum, island) => sum + island.servers, 0);
    const shortTimings = {
      LOCKD_TEST: "1",
      LOCKD_TEST_TC_LEASE_TTL: `${Math.max(2, servers - 4)}s`,
      LOCKD_TEST_FANOUT_GATE: path.join(directory, "gate"),
      LOCKD_HA_LEASE_TTL: "5s",
      LOCKD_DRAIN_GRACE: "0s",
    };
    return new Server({
      name,
      url,
      directory,
      lockd: this.client(url),
      program: this.#program,
      launcher: options.launcherOf?.(name) ?? [],
      // The first option is the one that the start script gives.
      nodeOptions: [
        "--max-semi-space-size=16",
        ...Network.nodeOptions,
        ...(options.nodeOptions ?? []),
      ],
      flags: [
        "--listen",
        new URL(url).host,
        "--self",
        url,
        "--tc-client-bundle",
        this.bundles.coordinator,
        "--tc-allow-default-ca",
        "--tc-require-spiffe",
        // All callers have one address here, and a busy machine must not make servers shed load.
        "--no-connguard-enabled",
        "--qrf-disabled",
        ...(options.flags ?? []),
      ],
      env: {
        AWS_EC2_METADATA_DISABLED: "true",
        ...(options.hasDefaultTimings === true ? {} : shortTimings),
        ...this.network.envOf(url),
        ...options.env,
      },
    });
  }

  async #addWitness(store: string): Promise<void> {
    const voters = [...this.islands.map(({ backendHash }) => ({ backendHash })), { store }];
    await this.until("the witness to vote", async () => {
      const { server } = await this.#agreedLeader(this.servers);
      await server.lockd.islands.nameVoters({ voters });
    });
  }

  async #agreedLeader(among: readonly Server[]): Promise<Leader> {
    const views = await Promise.all(among.map(({ lockd }) => lockd.cluster.leader({})));
    const { leaderEndpoint, term = 0 } = views[0] ?? {};
    const server = among.find(({ url }) => url === leaderEndpoint);
    const island = this.islands.find(({ servers }) => servers.some((one) => one === server));
    const isAgreed = views.every(
      (view) =>
        view.leaderEndpoint === leaderEndpoint &&
        view.term === term &&
        (view.expiresAtMs ?? 0) > Date.now(),
    );
    if (server !== undefined && island !== undefined && isAgreed) return { server, island, term };
    throw new Error(`the servers name ${JSON.stringify(views)}`);
  }

  /** Until each running server knows all the others, and each island can reach all voters. */
  #untilWhole(): Promise<Leader> {
    const urls = this.running.map(({ url }) => url).sort();
    const live = this.islands.filter(({ endpoints }) =>
      endpoints.some((one) => urls.includes(one)),
    );
    const checkServer = async ({ name, lockd }: Server): Promise<void> => {
      assert.deepEqual((await lockd.cluster.members({})).endpoints, urls, `members at ${name}`);
    };
    const checkIsland = async ({ name, lockd }: Island): Promise<void> => {
      const { config, islands, witnesses } = await lockd.islands.status({});
      const seen = `${name} sees ${JSON.stringify({ islands, witnesses })}`;
      const voters = [...islands, ...witnesses].filter(({ role }) => role === "voter");
      const count = this.islands.length + witnesses.length;
      assert.equal(voters.length, count - (count % 2 === 0 ? 1 : 0), seen);
      for (const { backendHash } of live) {
        const peer = islands.find((one) => one.backendHash === backendHash);
        assert(peer?.reachable && peer.role !== "joining" && peer.epoch === config?.epoch, seen);
      }
    };
    return this.until("the cluster to be whole", async () => {
      await Promise.all(this.running.map(checkServer));
      await Promise.all(live.map(checkIsland));
      return await this.#agreedLeader(this.running);
    });
  }
}

function saveBundle(file: string, { pem }: { readonly pem: string }): void {
  writeFileSync(file, pem, { mode: 0o600 });
}
