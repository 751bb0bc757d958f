/** Where the scripts of one checkout run, with that checkout's commands, engine and servers. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { TestContext } from "vitest";
import type { Lockd } from "../../../src/api/lockd.ts";
import { commandsOf, type RunCommand, type Variables } from "./machine.ts";
import type { Island, Script, SiteKind } from "./script.ts";

/** What one run of a script gets. */
export interface Site {
  readonly runCommand: RunCommand;
  /** The variables that the user has set. */
  readonly env: Variables;
  readonly observers: Readonly<Record<Island, Lockd>>;
  close(): Promise<void>;
}

interface Target extends Pick<Site, "observers"> {
  /** That of the store, or of the home island. */
  readonly url: string;
  readonly clientBundle?: string;
}

/** Longer than all sleeps together, so that no script depends on the ones before it. */
const never = "500h";

function newDirectory(): string {
  // Nothing here needs to be durable, and syncs to a disk would take most of the time.
  return mkdtempSync(path.join(existsSync("/dev/shm") ? "/dev/shm" : tmpdir(), "lockd-script-"));
}

export class Sites {
  readonly #checkout: string;
  readonly #cleanUps: (() => unknown)[] = [];
  /** Scripts share servers, but each gets a new store if there is none. */
  #served: Target | undefined;

  constructor(checkout: string) {
    this.#checkout = checkout;
  }

  async start(kind: SiteKind): Promise<void> {
    if (kind === "islands") this.#served = await this.#startIslands();
    if (kind === "served store") this.#served = await this.#serveStore();
  }

  async stop(): Promise<void> {
    this.#served = undefined;
    for (const cleanUp of this.#cleanUps.splice(0).reverse()) await cleanUp();
  }

  async open({ exportsTarget, exportedNamespace }: Script): Promise<Site> {
    const home = newDirectory();
    const { url, observers, clientBundle } = this.#served ?? (await this.#openStore(home));
    const env: Variables = {
      HOME: home,
      TMPDIR: home,
      LOCKD_CONFIG_DIR: home,
      XDG_CACHE_HOME: `${home}/cache`,
    };
    if (exportedNamespace) env.LOCKD_CLIENT_NAMESPACE = exportedNamespace;
    if (clientBundle === undefined) {
      env[exportsTarget ? "LOCKD_CLIENT_STORE" : "LOCKD_STORE"] = url;
    } else {
      writeFileSync(`${home}/client.pem`, clientBundle, { mode: 0o600 });
      if (exportsTarget) env.LOCKD_CLIENT_SERVER = url;
      else writeFileSync(`${home}/config.yaml`, `client:\n  server: ${url}\n`);
    }
    const close = async (): Promise<void> => {
      if (this.#served === undefined) await observers.eu.close();
      rmSync(home, { recursive: true });
    };
    return { runCommand: await commandsOf(this.#checkout), env, observers, close };
  }

  async #openStore(home: string): Promise<Target> {
    const { openInlineEngine }: typeof import("../../../src/embedded/inline-engine.ts") =
      await import(path.join(this.#checkout, "src/embedded/inline-engine.ts"));
    const url = `disk://${home}/data`;
    const { lockd } = await openInlineEngine(url, {});
    return { url, observers: { eu: lockd, us: lockd } };
  }

  async #serveStore(): Promise<Target> {
    const { startRealServer }: typeof import("../../support/real-server.ts") = await import(
      path.join(this.#checkout, "test/support/real-server.ts")
    );
    const directory = newDirectory();
    this.#cleanUps.push(() => rmSync(directory, { recursive: true }));
    const { lockd, stop } = await startRealServer({ directory });
    this.#cleanUps.push(stop);
    return { url: `disk://${directory}`, observers: { eu: lockd, us: lockd } };
  }

  async #startIslands(): Promise<Target> {
    const { IslandSites }: typeof import("../../support/served-islands.ts") = await import(
      path.join(this.#checkout, "test/support/served-islands.ts")
    );
    const context = { onTestFinished: (cleanUp: () => unknown) => this.#cleanUps.push(cleanUp) };
    const sites = await IslandSites.make(context as unknown as TestContext, { count: 2 });
    const settings = {
      store: "mem://",
      "qrf-disabled": "true",
      "sweeper-interval": never,
      "txn-replay-interval": never,
    };
    // Otherwise each sleep would depose the leader.
    const launch = { env: { LOCKD_TEST_TC_LEASE_TTL: never } };
    const [eu, us] = await Promise.all([
      sites.start(0, { ...settings, "island-name": "eu" }, launch),
      sites.start(1, { ...settings, "island-name": "us" }, launch),
    ]);
    await sites.untilJoined();
    const { pem } = await eu.ca.client();
    return { url: sites.site(0).url, clientBundle: pem, observers: { eu: eu.lockd, us: us.lockd } };
  }
}
