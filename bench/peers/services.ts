/** The servers that are compared. Each syncs every write before it acknowledges it. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import {
  type Measured,
  measured,
  measuredAt,
  owned,
  scratchDirectory,
  startLockd,
  startProgram,
} from "../support/children.ts";

/** Resolves with undefined when the server is not installed. */
export type Service = () => Promise<Measured | undefined>;

const host = "127.0.0.1";
const startMsMax = 30_000;

export async function freeUrl(): Promise<URL> {
  const server = createServer().listen(0, host);
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return new URL(`http://${host}:${port}`);
}

/**
 * Polls until the server responds.
 * @throws when it has exited or takes too long
 */
export async function untilReady(child: ChildProcess, ask: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + startMsMax;
  while (!(await ask().catch(() => false))) {
    if (child.exitCode !== null || performance.now() > deadline) {
      throw new Error(`${child.spawnargs.join(" ")} did not start`);
    }
    await sleep(20);
  }
}

async function firstReply(url: URL, question: string): Promise<string> {
  const socket = connect(Number(url.port), host);
  socket.write(question);
  const signal = AbortSignal.timeout(startMsMax);
  return String(await once(socket, "data", { signal }).finally(() => socket.destroy()));
}

function installed(
  program: string,
  words: (url: URL, directory: string) => readonly string[] | Promise<readonly string[]>,
  ready: { readonly question: string; readonly reply: RegExp },
): Service {
  return async () => {
    if (spawnSync("which", [program]).status !== 0) return undefined;
    const url = await freeUrl();
    const child = owned(spawn(program, await words(url, scratchDirectory()), { stdio: "ignore" }));
    await untilReady(child, async () => ready.reply.test(await firstReply(url, ready.question)));
    return measured(child, url.origin);
  };
}

export const lockd: Service = () => startLockd(`disk://${scratchDirectory()}`);

/** The server of another built checkout. The URL also has that of its library, after a space. */
export function lockdOf(checkout: string): Service {
  return async () => {
    const program = path.join(checkout, "bin/lockd.js");
    const server = await startLockd(`disk://${scratchDirectory()}`, [], {}, program);
    return {
      ...server,
      url: `${server.url} ${pathToFileURL(path.join(checkout, "dist/index.js"))}`,
    };
  };
}

/** The service behind a proxy that adds this time to each round trip. */
export function delayed(service: Service, delayMs: number): Service {
  return async () => {
    const server = await service();
    if (server === undefined) return undefined;
    const program = path.join(import.meta.dirname, "../support/delaying-proxy.ts");
    const proxy = await startProgram(program, [server.url, String(delayMs)]);
    return { ...server, url: proxy.url, stop: () => proxy.stop().then(server.stop) };
  };
}

/** No server: the load opens a store in this directory, and does all the work itself. */
export const embedded: Service = async () => ({
  ...measuredAt(process.pid, `disk://${scratchDirectory()}`),
  stop: async () => {},
});

export const echo: Service = () =>
  startProgram(path.join(import.meta.dirname, "../support/echo-server.ts"), []);

export const redis = installed(
  "redis-server",
  ({ port }, directory) => [
    "--bind",
    host,
    "--port",
    port,
    "--dir",
    directory,
    "--save",
    "",
    "--appendonly",
    "yes",
    "--appendfsync",
    "always",
  ],
  { question: "PING\r\n", reply: /PONG/ },
);

export const beanstalkd = installed(
  "beanstalkd",
  ({ port }, directory) => ["-l", host, "-p", port, "-b", directory, "-f", "0"],
  { question: "list-tube-used\r\n", reply: /USING/ },
);

export const etcd = installed(
  "etcd",
  async ({ origin }, directory) => {
    const peer = (await freeUrl()).origin;
    return [
      "--data-dir",
      directory,
      "--initial-cluster",
      `default=${peer}`,
      "--listen-client-urls",
      origin,
      "--advertise-client-urls",
      origin,
      "--listen-peer-urls",
      peer,
      "--initial-advertise-peer-urls",
      peer,
    ];
  },
  { question: "GET /health HTTP/1.0\r\n\r\n", reply: /"health":"true"/ },
);
