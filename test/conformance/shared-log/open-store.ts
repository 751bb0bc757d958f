/** The two ways to use a shared store in this process: through a server, or directly. */

import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { LocalLockd } from "../../../src/embedded/local-lockd.ts";
import type { Blobs } from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import type { MachineClock } from "../../../src/ports/clock.ts";
import { telemetryOf } from "../../../src/ports/telemetry.ts";
import { startNode } from "../../../src/server/node/node.ts";
import { nodeOptionsOf, type Settings } from "../../support/fleet.ts";
import { type SharedStore, settingsIn, temporaryDirectory } from "../../support/shared-stores.ts";
import { expect, type OpenedLockd, patient } from "../lockd-suite.ts";

/** Replace the store's adapter and the machine's clock. */
export interface Ports {
  readonly blobs?: Blobs;
  readonly machine?: MachineClock;
}

export interface OpenedServer extends OpenedLockd {
  readonly url: string;
  /** How many runs of the sweeper have reached their end. */
  sweeps(): number;
}

/** Neither a slow machine nor its load may cost a server its store or make it refuse a call. */
export const serverSettings = {
  listen: "127.0.0.1:0",
  "ha-lease-ttl": "10m",
  "shutdown-timeout": "0s",
  "qrf-disabled": "true",
} satisfies Settings;

/** What `lockd serve` runs, with an empty cache, and a client of it. */
export async function openServer(
  { url: store, env }: SharedStore,
  options: Ports & { readonly settings?: Settings; readonly wire?: "first" | "never" } = {},
): Promise<OpenedServer> {
  const { blobs, machine = new SystemClock(), settings, wire = "never" } = options;
  const nodeOptions = nodeOptionsOf(
    { store, ...serverSettings, ...settings },
    { env: { ...env, LOCKD_CACHE_DIR: temporaryDirectory() } },
  );
  const errors: object[] = [];
  let sweeps = 0;
  let hasBug = false;
  const telemetry = telemetryOf((level) => (_sys, event, fields) => {
    if (level === "error") errors.push({ event, ...fields });
    if (event === "sweeper.summary" && fields?.complete === true) sweeps += 1;
  });
  const onBug = (): void => {
    hasBug = true;
  };
  const node = await startNode(nodeOptions, {
    telemetry,
    onBug,
    blobs,
    clock: machine,
    version: "1.2.3",
  });
  const url = node?.server.endpoints[0] ?? "";
  const lockd = new HttpLockd({ ...patient, endpoints: url, wire });
  return {
    url,
    lockd,
    sweeps: () => sweeps,
    async close() {
      await lockd.close();
      await node?.stop();
      expect(hasBug, JSON.stringify(errors)).toBe(false);
    },
  };
}

/** What a command or `openLockd` uses, with an empty cache. */
export function openInline(
  { url: store, env }: SharedStore,
  { maxTtlSeconds, ...ports }: Ports & { readonly maxTtlSeconds?: number } = {},
): OpenedLockd {
  const settings = settingsIn({ ...env, LOCKD_CACHE_DIR: temporaryDirectory() });
  const lockd = new LocalLockd({ store, maxTtlSeconds, log: { settings, ports } });
  return { lockd, close: () => lockd.close() };
}
