/** The stores and transports on which the suites run. Real services are in `shared/`. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { describe } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import type { HttpLockdOptions } from "../../src/client/transports/http/http-options.ts";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { Engine } from "../../src/engine/engine.ts";
import type { NamespaceIndex } from "../../src/features/query/engine/candidates.ts";
import { openIndex } from "../../src/features/query/storage/open-index.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { systemRandom } from "../../src/platform/random.ts";
import type { Store } from "../../src/ports/store.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { MemoryBackend, MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { type AccessMode, openStore } from "../../src/storage/open.ts";
import { MemoryBlobs } from "../support/memory-blobs.ts";
import { NaiveIndex } from "../support/naive-index.ts";
import { openFiles, openRequests } from "../support/open-resources.ts";
import { type RealServer, startRealServer } from "../support/real-server.ts";
import type { Tier } from "../tiers.ts";
import { describeLockd, type OpenedLockd, patient } from "./lockd-suite.ts";
import { type SuiteName, suites } from "./suites.ts";

type Open = () => Promise<OpenedLockd>;
type ServerOptions = Parameters<typeof startRealServer>[0];

function inDirectory(open: (directory: string) => Promise<OpenedLockd> | OpenedLockd): Open {
  return async () => {
    const directory = await mkdtemp(path.join(tmpdir(), "lockd-suite-"));
    const opened = await open(directory);
    return {
      lockd: opened.lockd,
      leftOpen: () => [...openFiles(`${directory}/content/`), ...(opened.leftOpen?.() ?? [])],
      close: async () => {
        await opened.close();
        await rm(directory, { recursive: true, force: true });
      },
    };
  };
}

function closing(lockd: Engine | LocalLockd | HttpLockd, server?: RealServer): OpenedLockd {
  return {
    lockd,
    leftOpen: () => (server === undefined ? [] : openRequests(server.url)),
    close: async () => {
      await lockd.close();
      await server?.stop();
    },
  };
}

function engineOver(store: Store, index?: (store: Store) => NamespaceIndex): OpenedLockd {
  return closing(
    new Engine({
      store,
      index: index && (() => index(store)),
      clock: new SystemClock(),
      random: systemRandom(),
      telemetry: silentTelemetry,
      defaultNamespace: "default",
      jsonBytesMax: 100 * 1024 * 1024,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 60,
      transactions: { backendHash: "island-of-this-test" },
    }),
  );
}

function engineOnDisk(accessMode: AccessMode, { indexed = false } = {}): Open {
  return inDirectory(async (directory) => {
    const url = `disk://${directory}`;
    return engineOver(await openStore(url, { accessMode }), indexed ? indexAt(url) : undefined);
  });
}

function indexAt(storeUrl: string): (store: Store) => NamespaceIndex {
  const rest = { storeUrl, clock: new SystemClock(), telemetry: silentTelemetry, publishes: false };
  return (store) => openIndex({ ...rest, store });
}

const naiveIndex = (store: Store): NamespaceIndex => new NaiveIndex(store);
const newLog = () => ({ ports: { blobs: new MemoryBlobs(Date.now) } });

async function served(
  options: ServerOptions,
  client: Partial<HttpLockdOptions> = {},
): Promise<OpenedLockd> {
  const server = await startRealServer(options);
  const endpoints = server.url;
  return closing(new HttpLockd({ ...patient, endpoints, wire: "never", ...client }), server);
}

interface SetUp {
  readonly open: Open;
  /** False where callers may wait in other processes that cannot be asked. The default is true. */
  readonly countsWaiters?: boolean;
  /** The default is the full tier. */
  readonly tier?: Tier;
  readonly suites: readonly SuiteName[];
}

const general = ["keys", "queues", "transactions"] as const;
const withWatching = [...general, "watching queues"] as const;
const indexed = ["indexed queries"] as const;

export const setUps: Readonly<Record<string, SetUp>> = {
  "inline on mem://": {
    tier: "fast",
    suites: withWatching,
    open: async () => engineOver(new MemoryStore()),
  },
  "inline on a store others write too": {
    suites: general,
    countsWaiters: false,
    open: async () => engineOver(new MemoryStore({ backend: new MemoryBackend() })),
  },
  "inline on disk://, as a command": {
    suites: general,
    open: inDirectory((directory) => closing(new LocalLockd({ store: `disk://${directory}` }))),
  },
  "inline on disk://, multi-process mode": {
    suites: ["queues"],
    open: engineOnDisk("multi-process"),
  },
  "inline on disk://, exclusive mode": { suites: general, open: engineOnDisk("exclusive") },
  "inline on a shared log": {
    tier: "fast",
    suites: general,
    countsWaiters: false,
    open: async () => closing(new LocalLockd({ store: "aws://bucket/suite", log: newLog() })),
  },
  "over HTTP by Node's own client on mem://": {
    suites: general,
    open: () => served({}, { httpLibrary: "node" }),
  },
  "over HTTP on disk://": {
    suites: withWatching,
    open: inDirectory((directory) => served({ directory })),
  },
  "over WebSocket on disk://": {
    tier: "fast",
    suites: withWatching,
    open: inDirectory((directory) => served({ directory }, { wire: "first" })),
  },
  "through the socket of a directory's owner": {
    suites: ["queues", "transactions"],
    open: inDirectory(async (directory) => {
      const server = await startRealServer({ directory });
      return closing(new LocalLockd({ store: `disk://${directory}` }), server);
    }),
  },
  "inline on disk:// with its index, exclusive mode": {
    tier: "fast",
    suites: indexed,
    open: engineOnDisk("exclusive", { indexed: true }),
  },
  "inline on disk:// with its index, multi-process mode": {
    suites: indexed,
    open: engineOnDisk("multi-process", { indexed: true }),
  },
  "over HTTP on disk:// with its index": {
    suites: indexed,
    open: inDirectory((directory) => served({ directory, index: indexAt(`disk://${directory}`) })),
  },
  "inline on mem:// with its index": {
    suites: indexed,
    open: async () => engineOver(new MemoryStore(), indexAt("mem://")),
  },
  "inline with a naive index": {
    suites: indexed,
    open: async () => engineOver(new MemoryStore(), naiveIndex),
  },
  "over HTTP with a naive index": { suites: indexed, open: () => served({ index: naiveIndex }) },
};

export function setUpsOf(tier: Tier): [name: string, setUp: SetUp][] {
  return Object.entries(setUps).filter(([, setUp]) => (setUp.tier ?? "full") === tier);
}

/** Runs the set-ups of a tier. Each suite gets a store of its own. */
export function describeSetUps(tier: Tier): void {
  for (const [name, setUp] of setUpsOf(tier)) {
    describe.concurrent(name, () => {
      for (const suite of setUp.suites) describeLockd(suite, setUp.open, suites[suite], setUp);
    });
  }
}
