/**
 * The table of machines, and the commands that an operator runs on them. Names, store paths and
 * addresses come from small pools, so that they collide and are used again.
 */
import path from "node:path";
import type { DepartRequest } from "../../../src/api/islands.ts";
import { UsageError } from "../../../src/api/usage-error.ts";
import { IslandNames } from "../../../src/features/islands/cli/island-names.ts";
import { islandInput } from "../../../src/features/islands/cli/tc/island-argument.ts";
import { withServer } from "../../../src/features/islands/ports/island-list.ts";
import {
  type IssuerDependencies,
  withNewcomer,
} from "../../../src/features/islands/server/issuer.ts";
import { MemoryStore } from "../../../src/storage/memory/memory-store.ts";
import { backendHash } from "../../../src/storage/open.ts";
import { simRandom } from "../sim-random.ts";
import { StoreTruth } from "../store-truth.ts";
import type { Director } from "./director.ts";
import { Disk } from "./disk.ts";
import { endpointOf, Server } from "./server.ts";
import type { Stage } from "./stage.ts";

const names = ["eu", "us", "ap", "sa", "af"];
const paths = ["/var/lib/lockd", "/home/app/.lockd/store"];
const addresses = [1, 2, 3, 4, 5, 6].map((host) => `https://10.0.0.${host}:9341`);

/** A command without a config file or contexts. */
const input = {
  flags: {},
  typed: new Set<string>(),
  env: { LOCKD_CONFIG_DIR: path.join(import.meta.dirname, "no-config") },
};

/** Virtual milliseconds: longer than a member stays down, plus a membership and an election. */
const waitMsMax = 200_000;

export const islandNameOf = (server: Server): string => server.enrolled?.islandName ?? "";

export class Machines {
  readonly on: Director;
  readonly stage: Stage;
  /** For each member: all serials that it has had since it last joined. */
  readonly serials = new Map<Server, readonly string[]>();
  /** The serials that the islands presented when they left. */
  readonly revoked: string[] = [];
  /** The member that is down while the operator works on others. */
  absent: Server | undefined;
  /** Resolves when the clients have ended. */
  transfers = Promise.resolve();
  #stores = 0;
  #certificates = 0;

  constructor(on: Director) {
    this.on = on;
    this.stage = on.stage;
  }

  get members(): readonly Server[] {
    return [...this.serials.keys()];
  }

  get running(): readonly Server[] {
    return this.members.filter((one) => one.isServing && one !== this.absent);
  }

  get freeNames(): readonly string[] {
    return names.filter((name) => !this.members.map(islandNameOf).includes(name));
  }

  /** An address that no member has. An island that has left is moved out of the way. */
  freeAddress(): string {
    const taken = this.members.map(({ endpoint }) => endpoint);
    const address = this.stage.rng.pick(addresses.filter((one) => !taken.includes(one)));
    for (const server of this.stage.living.filter(({ endpoint }) => endpoint === address)) {
      if (server.node.process.up) server.reboot(100);
      this.setAddress(server, `${endpointOf(server.name)}:9341`);
    }
    return address;
  }

  /** A new machine, which is switched off. */
  add(): Server {
    const { servers } = this.stage;
    const server = new Server(this.stage, String.fromCharCode(97 + servers.length), []);
    servers.push(server);
    server.node.crash();
    return server;
  }

  async stop(server: Server): Promise<void> {
    if (this.stage.rng.chance(0.5)) {
      server.isActive = false;
      await server.close();
    }
    server.node.crash();
  }

  async start(server: Server): Promise<void> {
    const { name, endpoint, backendHash: hash, enrolled } = server;
    this.stage.note(`operator: ${name} is ${hash} at ${endpoint}, ${JSON.stringify(enrolled)}`);
    server.reboot(this.stage.rng.between(100, this.stage.rng.pick([500, 8_000])));
    await this.on.until(() => server.isServing);
  }

  /** Edits `self`, and the server's own entry of `tc-join`. */
  setAddress(server: Server, endpoint: string): void {
    server.join = server.join.map((one) => (one === server.endpoint ? endpoint : one));
    server.endpoint = endpoint;
  }

  /** An empty store, or one that is restored from a backup, which lacks lockd's own objects. */
  async newStore(server: Server, backup?: Disk): Promise<void> {
    const { rng, oracle } = this.stage;
    this.#stores += 1;
    const storeUrl = `disk://${rng.pick(paths)}`;
    const random = simRandom(rng.fork("store"), this.#stores);
    const truth = backup?.truth.copy() ?? new StoreTruth();
    for (const { name } of truth.objects(".lockd/")) truth.set(name, undefined, true);
    server.backendHash = await backendHash({ store: new MemoryStore(), storeUrl, random });
    server.disk = new Disk(server.name, `${storeUrl}|inode=${this.#stores}`, oracle, truth);
  }

  /** `lockd tc init`. */
  async init(server: Server, name: string): Promise<void> {
    this.serials.set(server, this.#issue(server, name, false));
    server.holdsCa = true;
    await this.start(server);
  }

  /** `lockd tc invite` where the CA is, and `lockd tc join` on a server that is down. */
  async join(server: Server, name: string, kind: "island" | "standby" = "island"): Promise<void> {
    await this.eventually("enrolment", async () => {
      return (await this.enrol(server, name, kind)) ?? [];
    });
    const { presented = [] } = server.enrolled ?? {};
    this.serials.set(server, [...(this.serials.get(server) ?? []), ...presented]);
    await this.start(server);
  }

  /** Returns the reason if the server is refused. */
  async enrol(server: Server, name: string, kind: "island" | "standby") {
    const issuer = this.running.find(({ holdsCa }) => holdsCa);
    if (issuer === undefined) return "the issuer is down";
    const inviter = { name: islandNameOf(issuer), endpoint: issuer.endpoint };
    const island = { name: inviter.name, self: inviter.endpoint, list: issuer.islandList };
    const own = { name, endpoint: server.endpoint, serials: this.#issue(server, name, true) };
    try {
      await island.list.change((list) =>
        withNewcomer(list, own, kind, { island } as IssuerDependencies),
      );
    } catch (error) {
      return `${name} is refused: ${error}`;
    }
    const fresh = { servers: [], invited: kind === "island" };
    await server.islandList.change(({ revoked }) =>
      [inviter, own].reduce(withServer, { ...fresh, revoked }),
    );
    server.join = [server.endpoint, issuer.endpoint];
    return undefined;
  }

  /** What `lockd tc leave TEXT` asks that server to remove; undefined if the command refuses. */
  async resolve(at: Server, text: string): Promise<DepartRequest | undefined> {
    const status = await at.node.engine.islands.status({});
    const names = await IslandNames.of(input, { status, queried: at.endpoint });
    const { servers, former = [] } = at.islandList.current;
    const hashAt = async (endpoint: string) =>
      this.stage.servers.find((one) => one.endpoint === endpoint && one.isServing)?.backendHash;
    const view = { input, status, names, hashAt, listed: [...servers, ...former.toReversed()] };
    return islandInput(view, text).catch((error: unknown) => {
      if (error instanceof UsageError) return undefined;
      throw error;
    });
  }

  /** `lockd tc leave TEXT`, repeated as its output advises. */
  async leave(server: Server, text: string): Promise<void> {
    const { stage, on } = this;
    const others = () => this.running.filter((one) => one !== server);
    await this.eventually("progress", async () => (others().length > 0 ? [] : "all are down"));
    let at = server;
    let request: DepartRequest | undefined;
    // A member that has just returned may not know the address yet.
    await this.eventually("the island meant", async () => {
      at = stage.rng.pick(this.running);
      request = await this.resolve(at, text);
      return request?.backendHash === undefined ? `tc leave ${text} finds no island` : [];
    });
    const wrong = `tc leave ${text} on ${at.name} means ${JSON.stringify(request)}`;
    on.check("the island meant", request?.backendHash === server.backendHash, wrong);
    server.mayLag = true;
    await this.eventually("progress", async () => {
      if (at.isApart) at = stage.rng.pick(others());
      const reply = await stage.call(at, `tc leave ${text}`, ({ islands }) =>
        islands.depart(request ?? {}),
      );
      if ("error" in reply) return `tc leave ${text}: ${reply.error.message}`;
      const { shared, unproven, isApart } = reply.answer;
      stage.note(`operator: ${JSON.stringify({ ...reply.answer, config: undefined })}`);
      on.check("its certificates", shared.length === 0, `${text} is said to share ${shared}`);
      if (server.isServing && !isApart && !server.isApart) return `${text} is not standalone`;
      return unproven.map((serial) => `tc leave ${text} does not revoke ${serial}`);
    });
    this.serials.delete(server);
    this.revoked.push(...(server.enrolled?.presented ?? []));
    if (server.holdsCa) stage.rng.pick(this.members).holdsCa = true;
    server.holdsCa = false;
  }

  /** Repeats `attempt` until it returns no problem. If it never does, the run ends there. */
  async eventually(property: string, attempt: () => Promise<string | readonly string[]>) {
    const { scheduler } = this.stage;
    const untilMs = scheduler.now + waitMsMax;
    for (;;) {
      const problems = [await attempt()].flat();
      if (problems.length === 0) return;
      this.on.check(property, scheduler.now < untilMs, problems.slice(0, 3).join("; "));
      await scheduler.sleep(1_000);
    }
  }

  #issue(server: Server, islandName: string, onlyJoins: boolean): readonly string[] {
    this.#certificates += 1;
    const presented = [`${this.#certificates}a`, `${this.#certificates}b`];
    server.enrolled = { islandName, onlyJoins, presented, nodeId: `node-${this.#certificates}` };
    return presented;
  }
}
