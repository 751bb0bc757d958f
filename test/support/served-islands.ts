/**
 * Islands with real listeners and certificates, in this process or as processes.
 *
 * @example const [a, b] = await (await IslandSites.make(context, { count: 2 })).startAll();
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { TestContext } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { readCredentials } from "../../src/security/client-credentials.ts";
import type { Sandbox } from "../e2e/sandbox.ts";
import { TestCa } from "./certificates.ts";
import { Fleet, type Launch, type Settings } from "./fleet.ts";
import { until } from "./until.ts";

/** Elections end soon, and a lease that a busy machine loses is won again. */
const quickElections = { LOCKD_TEST: "1", LOCKD_TEST_TC_LEASE_TTL: "3s" };

/** One island's address and files. */
export interface Site {
  readonly url: string;
  readonly ca: TestCa;
  /** A config directory: `server.pem`, `client.pem`, `tc-client.pem` and `tc-trust.d`. */
  readonly directory: string;
  readonly clientBundle: string;
  readonly tcBundle: string;
  readonly settings: Settings;
}

export interface SitesOptions {
  readonly count: number;
  /** Each island has a CA of its own; by default they share one. */
  readonly ownCas?: boolean;
}

export class IslandSites {
  readonly sites: Site[] = [];
  readonly directory = mkdtempSync(path.join(tmpdir(), "lockd-islands-"));
  readonly witnessUrl = `disk://${this.directory}/witness`;
  readonly #context: TestContext;

  private constructor(context: TestContext) {
    this.#context = context;
    context.onTestFinished(() => rmSync(this.directory, { recursive: true, force: true }));
  }

  /** All trust each other, and have one `--join` list. The sites are sorted as that list is. */
  static async make(context: TestContext, { count, ownCas }: SitesOptions): Promise<IslandSites> {
    const made = new IslandSites(context);
    const ports = new Set<number>();
    while (ports.size < count) ports.add(await freePort());
    const urls = [...ports].map((port) => `https://127.0.0.1:${port}`).sort();
    const common = await TestCa.make();
    const cas = await Promise.all(urls.map(() => (ownCas === true ? TestCa.make() : common)));
    for (const [index, url] of urls.entries()) {
      const site = await siteIn(`${made.directory}/${index}`, url, cas[index] ?? common);
      for (const ca of new Set(cas)) trust(site, ca);
      made.sites.push({ ...site, settings: { ...site.settings, "tc-join": urls.join() } });
    }
    return made;
  }

  site(index: number): Site {
    const site = this.sites[index];
    if (site === undefined) throw new RangeError(`there is no island ${index}`);
    return site;
  }

  /** A server in this process, on the site's disk store unless `settings` name another. */
  async start(index: number, settings: Settings = {}, launch: Launch = {}) {
    const site = this.site(index);
    const env = { ...quickElections, LOCKD_CONFIG_DIR: site.directory, ...launch.env };
    const fleet = new Fleet(this.#context);
    return {
      ...site,
      ...(await fleet.start({ ...site.settings, ...settings }, { ...launch, env })),
    };
  }

  /** Resolves when they are one cluster. */
  async startAll(settings: Settings = {}) {
    const servers = await Promise.all(this.sites.map((_, index) => this.start(index, settings)));
    await this.untilJoined();
    return servers;
  }

  /** The built program; it is killed when the test ends. */
  async spawn(sandbox: Sandbox, index: number, words: readonly string[] = [], env: object = {}) {
    const site = this.site(index);
    const flags = Object.entries(site.settings).map(([name, value]) => `--${name}=${value}`);
    const started = sandbox.start(["serve", ...flags, ...words], {
      env: { ...quickElections, LOCKD_CONFIG_DIR: site.directory, ...env },
    });
    this.#context.onTestFinished(async () => {
      started.child.kill("SIGKILL");
      await started.ended;
    });
    await started.waitForStderr('"network":"tcp"');
    return { ...site, ...started };
  }

  /** A client of one island, by default with the TC client bundle, which may do everything. */
  client(index: number, bundle = this.site(index).tcBundle): HttpLockd {
    const credentials = readCredentials(bundle);
    const lockd = new HttpLockd({ endpoints: this.site(index).url, credentials });
    this.#context.onTestFinished(() => lockd.close());
    return lockd;
  }

  /** Lets all islands and the witness vote. Only the leader does that, whichever it is. */
  async addWitness(): Promise<void> {
    const clients = this.sites.map((_, index) => this.client(index).islands);
    await until(async () => {
      const { islands = [], leaderEndpoint } = (await clients[0]?.status({})) ?? {};
      const leader = clients[this.sites.findIndex(({ url }) => url === leaderEndpoint)];
      const hashes = islands.map(({ backendHash }) => ({ backendHash }));
      const voters = [...hashes, { store: this.witnessUrl }];
      return leader !== undefined && (await leader.nameVoters({ voters }));
    });
  }

  /** Until each island reaches all others as members or voters, and knows a leader. */
  async untilJoined(): Promise<void> {
    for (const index of this.sites.keys()) {
      const { islands } = this.client(index);
      await until(async () => {
        const status = await islands.status({});
        const joined = status.islands.filter(
          ({ role, reachable }) => reachable && (role === "voter" || role === "member"),
        );
        if (joined.length === this.sites.length && status.leaderEndpoint !== undefined) return;
        throw new Error(`island ${index} sees ${joined.length}, led by ${status.leaderEndpoint}`);
      });
    }
  }
}

export function trustFileOf({ directory }: Site, ca: TestCa): string {
  return `${directory}/tc-trust.d/${ca.issued.certificate.serialNumber}.pem`;
}

export function trust(site: Site, ca: TestCa): void {
  writeFileSync(trustFileOf(site, ca), String(ca.issued.certificate));
}

async function siteIn(directory: string, url: string, ca: TestCa): Promise<Site> {
  mkdirSync(`${directory}/tc-trust.d`, { recursive: true });
  const saved = (name: string, { pem }: { pem: string }): string => {
    writeFileSync(`${directory}/${name}`, pem, { mode: 0o600 });
    return `${directory}/${name}`;
  };
  const settings = {
    store: `disk://${directory}/store`,
    listen: new URL(url).host,
    self: url,
    bundle: saved("server.pem", await ca.server()),
    "drain-grace": "0s",
  };
  const clientBundle = saved("client.pem", await ca.client({ ALL: "rw" }));
  const tcBundle = saved("tc-client.pem", await ca.tcClient());
  return { url, ca, directory, clientBundle, tcBundle, settings };
}
