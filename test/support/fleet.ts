/** Servers in this process that share one log in memory, or a directory. */
import type { TestContext } from "vitest";
import { serveOptionsOf } from "../../src/cli/serve/serve-options.ts";
import { readSettings, type SettingName } from "../../src/cli/serve/settings.ts";
import type { Blobs } from "../../src/features/shared-log/storage/blobs/blobs.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import type { Instant, MachineClock } from "../../src/ports/clock.ts";
import { StoreFailure } from "../../src/ports/store.ts";
import { telemetryOf } from "../../src/ports/telemetry.ts";
import { ServerCertificates } from "../../src/server/node/certificates.ts";
import { startNode } from "../../src/server/node/node.ts";
import { MemoryBlobs } from "./memory-blobs.ts";

export type Settings = Partial<Record<SettingName, string>>;

/** No machine is slow enough to lose such a lease by accident. */
export const leaseMs = 10 * 60_000;

const usual: Settings = {
  store: "aws://never-asked",
  listen: "127.0.0.1:0",
  "ha-lease-ttl": `${leaseMs}ms`,
  "drain-grace": "0s",
  "storage-retry-attempts": "1",
};

/** What `lockd serve` is told besides its settings. */
export interface Launch {
  readonly env?: NodeJS.ProcessEnv;
  readonly isRestored?: boolean;
}

export function nodeOptionsOf(flags: Settings, { env: given, isRestored = false }: Launch = {}) {
  const env = { LOCKD_CONFIG_DIR: "/nonexistent", ...given };
  const settings = readSettings({ flags, env, config: { path: undefined, values: {} } });
  return serveOptionsOf(settings, env, { isRestored });
}

/** Real time that can jump without any timer noticing, as for a process that was frozen. */
export class SkippingClock extends SystemClock {
  aheadMs = 0;

  override wallMs(): Instant {
    return (super.wallMs() + this.aheadMs) as Instant;
  }

  override read() {
    const time = super.read();
    return { ...time, upMs: time.upMs + this.aheadMs, wallMs: this.wallMs() };
  }
}

export type Member = Awaited<ReturnType<Fleet["start"]>>;

export class Fleet {
  readonly blobs = new MemoryBlobs(() => Math.floor(this.#clock.wallMs() / 1000) * 1000);
  readonly #context: TestContext;
  readonly #real = new SkippingClock();
  readonly #clock: MachineClock;

  constructor(context: TestContext, clock?: MachineClock) {
    this.#context = context;
    this.#clock = clock ?? this.#real;
  }

  /** The ports of a program for which the skipped time passes too, and is no step of the store. */
  get ports(): { readonly blobs: Blobs; readonly machine: MachineClock } {
    return { blobs: this.blobs, machine: this.#clock };
  }

  skip(ms: number): void {
    this.#real.aheadMs += ms;
  }

  async start(settings: Settings = {}, launch: Launch = {}) {
    const nodeOptions = nodeOptionsOf({ ...usual, ...settings }, launch);
    const logs: Record<string, unknown>[] = [];
    const telemetry = telemetryOf((level) => (_sys, event, fields) => {
      logs.push({ level, event, ...fields });
    });
    const link = { isCut: false, gets: 0 };
    const certificates = nodeOptions.tls && new ServerCertificates(nodeOptions.tls, telemetry);
    const onBug = (): void => this.#context.expect.soft(logs).toEqual("no bug");
    const parts = { telemetry, certificates, onBug, clock: this.#clock };
    const node = await startNode(nodeOptions, {
      ...parts,
      version: "1.2.3",
      blobs: linked(this.blobs, link),
    });
    if (node === undefined) throw new Error("nobody gave the start up");
    this.#context.onTestFinished(node.stop);
    const said = (name: string) => logs.filter(({ event }) => event === name);
    return {
      ...node,
      url: node.server.endpoints[0] ?? "",
      link,
      certificates,
      logs,
      said,
      isActive: () => said("node.state.changed").at(-1)?.active === true,
    };
  }
}

function linked(blobs: Blobs, link: { isCut: boolean; gets: number }): Blobs {
  const reached = (): Blobs => {
    if (link.isCut) throw new StoreFailure("unavailable", "the link is cut");
    return blobs;
  };
  return {
    label: blobs.label,
    create: async (...given) =>
      link.isCut ? { made: false, why: "the link is cut" } : blobs.create(...given),
    async get(...given) {
      link.gets += 1;
      return reached().get(...given);
    },
    list: async (...given) => reached().list(...given),
    delete: async (...given) => reached().delete(...given),
    close: async () => {},
  };
}
