/**
 * Lease rows in PostgreSQL, loaded by pgbench over a unix socket: three statements, each a
 * transaction of its own. The URL of this service is the directory of that socket.
 */
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { chownSync, globSync, writeFileSync } from "node:fs";
import path from "node:path";
import {
  cpuMicrosOf,
  type Measured,
  measured,
  outputOf,
  owned,
  scratchDirectory,
  startLockd,
} from "../support/children.ts";
import { pad } from "../support/cycles.ts";
import type { LoadOptions } from "../support/load.ts";
import type { Figures } from "./comparison.ts";
import { freeUrl, lockd, type Service, untilReady } from "./services.ts";

const cycle = `update lease set owner='me', token=token+1 where k=:client_id and owner is null
  returning body;
update lease set body='${pad}' || token, saved=saved+1 where k=:client_id and owner='me';
update lease set owner=null where k=:client_id and owner='me';
`;

function tool(name: string): string {
  return globSync(`/usr/lib/postgresql/*/bin/${name}`).at(-1) ?? "";
}

function at(directory: string): string[] {
  return ["-h", directory, "-U", "postgres"];
}

function sql(directory: string, statement: string): string {
  const words = [...at(directory), "-XAtq", "-c", statement];
  return execFileSync(tool("psql"), words, { encoding: "utf8" }).trim();
}

/** PostgreSQL refuses to run as root. */
function account(): { readonly uid: number; readonly gid: number } {
  const name = process.getuid?.() === 0 ? ["postgres"] : [];
  const id = (flag: string): number => Number(execFileSync("id", [flag, ...name]));
  return { uid: id("-u"), gid: id("-g") };
}

let running: ReturnType<Service> | undefined;

/** The services of a row share one instance. */
export const postgres: Service = () => {
  running ??= startPostgres();
  return running;
};

/** lockd with its store in that instance. Its CPU includes PostgreSQL's. */
export const lockdOnPostgres: Service = async () => {
  const database = await postgres();
  if (database === undefined) return undefined;
  const store = `postgres://postgres@${encodeURIComponent(database.url)}/postgres`;
  const server = await startLockd(store, [], { LOCKD_CACHE_DIR: scratchDirectory() });
  return {
    ...server,
    cpuMicros: () => server.cpuMicros() + database.cpuMicros(),
    stop: () => server.stop().then(database.stop),
  };
};

/** That instance, and lockd with a store on disk. The URL has both, with a space between. */
export const lockdBesidePostgres: Service = async () => {
  const database = await postgres();
  const server = database && (await lockd());
  if (database === undefined || server === undefined) return undefined;
  const url = `${database.url} ${server.url}`;
  return { ...server, url, stop: () => server.stop().then(database.stop) };
};

/** Another instance, reached over TCP as the other services are. Its URL is a `postgres://`. */
export const postgresOnLoopback: Service = () => startOnLoopback([]);

/** The same, with settings such as `max_connections=300`. */
export async function startOnLoopback(settings: readonly string[]): ReturnType<Service> {
  const { hostname, port } = await freeUrl();
  const instance = await startInstance(hostname, port, settings);
  return instance && measured(instance.child, `postgres://postgres@${hostname}:${port}/postgres`);
}

/** With an empty `host`, it listens only on the socket in its directory. */
async function startInstance(host: string, port = "5432", settings: readonly string[] = []) {
  if (tool("initdb") === "") return undefined;
  const directory = scratchDirectory();
  const as = { ...account(), cwd: directory, stdio: "ignore" } as const;
  chownSync(directory, as.uid, as.gid);
  execFileSync(tool("initdb"), ["-D", "data", "-U", "postgres", "-A", "trust"], as);
  const words = ["-D", "data", "-k", directory, "-p", port, "-c", `listen_addresses=${host}`];
  words.push(...settings.flatMap((setting) => ["-c", setting]));
  // Unlike SIGKILL, SIGQUIT takes the backends and the shared memory with it.
  const child = owned(spawn(tool("postgres"), words, as), "SIGQUIT");
  const asking = [...at(directory), "-p", port];
  await untilReady(child, async () => spawnSync(tool("pg_isready"), asking).status === 0);
  return { child, directory };
}

async function startPostgres(): ReturnType<Service> {
  const instance = await startInstance("");
  if (instance === undefined) return undefined;
  const { child, directory } = instance;
  const columns = "k int primary key, owner text, token bigint, saved bigint, body text";
  sql(directory, `create table lease(${columns})`);
  sql(directory, "insert into lease select n, null, 0, 0, '' from generate_series(0,99) n");
  writeFileSync(path.join(directory, "cycle.sql"), cycle);
  const server = measured(child, directory);
  const stop = (): Promise<void> => {
    running = undefined;
    return server.stop();
  };
  return { ...server, stop };
}

/** The rate is pgbench's own, without connecting; the CPU includes it. */
export async function pgbench(server: Measured, options: LoadOptions): Promise<Figures> {
  const saved = (): number => Number(sql(server.url, "select sum(saved) from lease"));
  const cpu = () => ({ server: server.cpuMicros(), load: cpuMicrosOf(process.pid).children });
  const words = [
    ...at(server.url),
    "-n",
    "-M",
    "prepared",
    "-f",
    path.join(server.url, "cycle.sql"),
    "-c",
    String(options.connections),
    "-j",
    "2",
    "-T",
    String(Math.ceil(options.seconds)),
    "postgres",
  ];
  const savedBefore = saved();
  const before = cpu();
  const printed = await outputOf(
    spawn(tool("pgbench"), words, { stdio: ["ignore", "pipe", "inherit"] }),
  );
  const after = cpu();
  const cycles = Number(/actually processed: (\d+)/.exec(printed)?.[1]);
  assert.equal(saved() - savedBefore, cycles, "not every cycle changed its row");
  return {
    value: Number(/tps = ([\d.]+)/.exec(printed)?.[1]),
    serverMicros: (after.server - before.server) / cycles,
    loadMicros: (after.load - before.load) / cycles,
  };
}
