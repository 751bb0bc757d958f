/** Baselines: what the same machine achieves without lockd, measured in the same run. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import path from "node:path";
import { Worker } from "node:worker_threads";
import type { LogOptions } from "../../../ports/persistent-store.ts";
import type { LogUrl } from "../../../storage/store-url.ts";
import { timedWrites } from "../../shared-log/entry.ts";
import { type Baseline, loadOf, runLoad } from "./bench.ts";

/** About the size of a lease record. */
const recordBytes = 512;

/** About the sizes of an acquire request and its response. */
const requestBytes = 300;
const responseBytes = 330;

interface BaselineOptions {
  /** The store, if the benchmark has named one and not a server; `log` is set for a shared log. */
  readonly store: { readonly url: string; readonly log: LogOptions | undefined } | undefined;
  /** How calls reach a server; undefined if they run in this process. */
  readonly transport: EchoOptions["transport"] | undefined;
  readonly clients: number;
  readonly ms: number;
  readonly signal: AbortSignal;
}

/** Measures the baselines that apply: writes to the store, and a round trip to a server. */
export async function measureBaselines(options: BaselineOptions): Promise<Baseline[]> {
  const { store, transport } = options;
  const baselines: Baseline[] = [];
  if (store !== undefined) {
    const { locationOf } = await import("../../../storage/store-location.ts");
    const location = await locationOf(store.url);
    if (location.kind === "sqlite") {
      baselines.push(await syncedWriteBaseline(location.directory, options));
    }
    if (location.kind === "log") {
      baselines.push(await storeWriteBaseline(location.url, options));
    }
  }
  if (transport !== undefined) baselines.push(await bareHttpBaseline({ ...options, transport }));
  return baselines;
}

/** One writer that appends and syncs, as a journal would. */
async function syncedWriteBaseline(
  directory: string,
  { ms, signal }: { readonly ms: number; readonly signal: AbortSignal },
): Promise<Baseline> {
  const { syncedWrites } = await import("./synced-writes.ts");
  const options = { directory, bytes: recordBytes, writesMax: 1_000_000, msMax: ms, signal };
  const times = await syncedWrites(options);
  signal.throwIfAborted();
  return baselineOf("synced write", times);
}

/** Each write costs money, and has to be deleted again. */
const storeWritesMax = 200;

async function storeWriteBaseline(
  url: LogUrl,
  { store, ms, signal }: BaselineOptions,
): Promise<Baseline> {
  const limits = { bytes: recordBytes, writesMax: storeWritesMax, msMax: ms, signal };
  return baselineOf("store write", await timedWrites(url, { ...limits, log: store?.log }));
}

function baselineOf(name: Baseline["name"], times: number[]): Baseline {
  const totalMs = times.reduce((sum, time) => sum + time, 0);
  return { name, load: loadOf(times, times.length, totalMs) };
}

/** A bare `node:http` server, run in a worker thread, that reads a body and sends one back. */
const echoProgram = `
  const { createServer } = require("node:http");
  const { parentPort, workerData } = require("node:worker_threads");
  const body = Buffer.alloc(workerData.responseBytes, "a");
  const server = createServer((request, response) => {
    request.resume();
    request.on("end", () => {
      response.writeHead(200, { "Content-Length": body.length });
      response.end(body);
    });
  });
  server.listen(workerData.listen, () => parentPort.postMessage(server.address()));
`;

interface EchoOptions {
  /** The transport by which lockd is reached; TCP goes over loopback. */
  readonly transport: "unix" | "tcp";
  readonly clients: number;
  readonly ms: number;
  readonly signal: AbortSignal;
}

/** Uses the same HTTP client as the commands, so that only the server differs. */
async function bareHttpBaseline(options: EchoOptions): Promise<Baseline> {
  const { transport, clients, ms, signal } = options;
  const socketPath = path.join(tmpdir(), `lockd-bench-${randomUUID().slice(0, 8)}.sock`);
  const listen = transport === "unix" ? { path: socketPath } : { host: "127.0.0.1", port: 0 };
  const workerData = { responseBytes, listen };
  const echo = new Worker(echoProgram, { eval: true, workerData, execArgv: [] });
  const agent = new Agent({ keepAlive: true });
  try {
    const [address] = (await once(echo, "message")) as [string | { port: number }];
    const target = typeof address === "string" ? { socketPath } : { port: address.port };
    const result = await runLoad({
      clients,
      ms,
      signal,
      once: () => roundTrip({ ...target, agent }),
    });
    return { name: "bare HTTP", load: result };
  } finally {
    agent.destroy();
    await echo.terminate();
    await rm(socketPath, { force: true });
  }
}

function roundTrip(target: {
  readonly agent: Agent;
  readonly port?: number;
  readonly socketPath?: string;
}): Promise<void> {
  return new Promise((resolve, reject) => {
    const headers = { "Content-Length": requestBytes };
    const sent = request({ ...target, method: "POST", path: "/echo", headers }, (response) => {
      response.resume();
      response.on("end", resolve).on("error", reject);
    });
    sent.on("error", reject);
    sent.end(Buffer.alloc(requestBytes, "q"));
  });
}
