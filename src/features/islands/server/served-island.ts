/**
 * A server's membership in a cluster and its connections to peers. Both outlive the server's
 * engines, each of which gets `options()`.
 */

import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import path from "node:path";
import { failure, type LockdApiError } from "../../../api/errors.ts";
import { reasonOf, UsageError } from "../../../api/usage-error.ts";
import { pause } from "../../../ports/clock.ts";
import { nodeIdIn } from "../../../security/certificate.ts";
import type { NodeContext } from "../../../server/node/context.ts";
import type { IslandSettings } from "../../../server/node/options.ts";
import type { StoreLocation } from "../../../storage/store-location.ts";
import type { ClusterOptions } from "../engine/membership/dependencies.ts";
import type { ServerNode } from "../engine/membership/server-node.ts";
import type { IslandOptions, Peers } from "../ports/peers.ts";
import type { IslandFile } from "../storage/island-file.ts";
import { HttpPeers } from "./http-peers.ts";
import { PeerCertificates } from "./peer-certificates.ts";

/** A persistent refusal by a peer is logged again after this long. */
const logAgainMs = 10 * 60_000;

const gatePollMs = 20;

/** Prepares the island without contacting any peer. @throws UsageError, invalid_bundle */
export async function openIsland(
  deps: NodeContext,
  settings: IslandSettings,
): Promise<ServedIsland> {
  const [{ ServerNode }, { leaderLeaseMsDefault, leaderLeaseMsMin }] = await Promise.all([
    import("../engine/membership/server-node.ts"),
    import("../engine/membership/dependencies.ts"),
  ]);
  const leaseMs = Math.max(leaderLeaseMsMin, settings.leaseMs ?? leaderLeaseMsDefault);
  const islandList = await openIslandFile(settings);
  const makeNode: MakeNode = (options) => new ServerNode({ ...options, leaseMs, islandList });
  return new ServedIsland(deps, settings, makeNode, islandList);
}

async function openIslandFile({ islandName, configDirectory }: IslandSettings) {
  if (islandName === undefined) return undefined;
  if (configDirectory === undefined) {
    throw new UsageError("--island-name needs a directory for islands.json; set LOCKD_CONFIG_DIR");
  }
  const { IslandFile } = await import("../storage/island-file.ts");
  return new IslandFile(configDirectory);
}

type MakeNode = (options: Omit<ClusterOptions, "leaseMs">) => ServerNode;

export class ServedIsland {
  readonly node: ServerNode;
  /** Undefined for a server without an island name. */
  readonly file: IslandFile | undefined;
  readonly #deps: NodeContext;
  readonly #settings: IslandSettings;
  readonly #http: HttpPeers;
  readonly #stopping = new AbortController();
  /** For each server of `--join`: why the last call to it failed. */
  readonly #failures = new Map<string, string>();
  /** The refusals that were logged in this period. */
  #logged = { untilMs: -Infinity, lines: new Set<string>() };
  #isRestored: boolean;

  constructor(deps: NodeContext, settings: IslandSettings, makeNode: MakeNode, file?: IslandFile) {
    const { certificates, clock, random, telemetry } = deps;
    this.file = file;
    this.#deps = deps;
    this.#settings = settings;
    this.#isRestored = settings.isRestored;
    this.#http = new HttpPeers({ connectTimeoutMs: settings.fanOut.timeoutMs });
    const own = certificates && new PeerCertificates(settings, certificates, telemetry);
    const nodeId = own && nodeIdIn(own.credentials().server.uris);
    if (settings.joinsOthers && nodeId === undefined) {
      const advice = "make one with 'lockd auth new server'";
      throw new UsageError(`--join needs a server certificate with a node id; ${advice}`);
    }
    own?.subscribe((credentials) => this.#http.use(credentials));
    if (file !== undefined) {
      file.onChange = ({ revoked }) => certificates?.refuseDeparted(revoked);
      file.onChange(file.current);
    }
    const ports = { clock, random, telemetry, peers: this.peers };
    this.node = makeNode({
      ...settings,
      ...ports,
      nodeId,
      certificates: own && (() => own.summary()),
    });
  }

  /** Call once the server listens. @throws tc_unavailable if it must join and no peer accepts it */
  async start(): Promise<void> {
    const { self, join, joinsOthers } = this.#settings;
    const started = this.node.start();
    if (!joinsOthers || join.includes(self) || (await started).hasJoined) return;
    const reasons = join.map((one) => this.#failures.get(one) ?? `${one} does not respond`);
    const advice = "to start without them, name this server's --self in --join too";
    throw failure("tc_unavailable", `tc join preflight failed: ${reasons.join("; ")}; ${advice}`);
  }

  /** The island options for a new engine; the store must be open. */
  async options(location: StoreLocation): Promise<IslandOptions> {
    const { voterLocation } = await import("../storage/voter-location.ts");
    const { options, version, blobSettings, onNotice } = this.#deps;
    const { fanOut, fanOutGate, onlyJoins, witness } = this.#settings;
    const witnesses = { settings: blobSettings, onNotice };
    return {
      node: this.node,
      version,
      peers: this.peers,
      openWitness: async (url) =>
        (await import("../storage/open-witness.ts")).openWitness(url, witnesses),
      place: await voterLocation(location, options.blobs),
      isRestored: this.#isRestored,
      onlyJoins,
      witness,
      fanOut,
      forgetIntervalMs: options.sweep.intervalMs,
      beforeFanOut: fanOutGate === undefined ? undefined : (id) => this.#waitAtGate(fanOutGate, id),
    };
  }

  /** Call when an engine has started. A restored store has its new id then, and needs no other. */
  started(): void {
    this.#isRestored = false;
  }

  /** Leaves the cluster, notifying peers for two seconds at most. Idempotent; never rejects. */
  leave(): Promise<void> {
    this.#stopping.abort();
    return this.node.stop();
  }

  /** Call after the last engine has closed. */
  async close(): Promise<void> {
    await this.leave();
    await this.#http.close();
  }

  /** Logs failures of trust between servers; the engine's loops only see that a call failed. */
  readonly peers: Peers = {
    call: async (endpoint, operation, request, call) => {
      try {
        const response = await this.#http.call(endpoint, operation, request, call);
        this.#failures.delete(endpoint);
        return response;
      } catch (error) {
        this.#recordFailure(endpoint, error);
        throw error;
      }
    },
  };

  #recordFailure(endpoint: string, error: unknown): void {
    const { code, detail } = error as Partial<LockdApiError>;
    const advice =
      "that server needs --self, and then --tc-allow-default-ca if both have one CA, or else " +
      "this one's CA from 'lockd tc trust add'";
    const refused = `${endpoint} refuses this server: ${detail}; ${advice}`;
    const reason = code === "tc_forbidden" ? refused : reasonOf(error);
    if (this.#settings.join.includes(endpoint)) this.#failures.set(endpoint, reason);
    if (code !== "tc_forbidden" && code !== "tls_fatal") return;
    const { clock, telemetry } = this.#deps;
    const nowMs = clock.monotonicMs();
    if (nowMs > this.#logged.untilMs)
      this.#logged = { untilMs: nowMs + logAgainMs, lines: new Set() };
    if (this.#logged.lines.has(reason)) return;
    this.#logged.lines.add(reason);
    telemetry.error("server.tctrust", "tc.peer.refused", { endpoint, error: reason });
  }

  async #waitAtGate(directory: string, txnId: string): Promise<void> {
    const { signal } = this.#stopping;
    await writeFile(path.join(directory, `${txnId}.reached`), "");
    while (!signal.aborted && existsSync(path.join(directory, `${txnId}.hold`))) {
      await pause(this.#deps.clock, gatePollMs, signal);
    }
  }
}
