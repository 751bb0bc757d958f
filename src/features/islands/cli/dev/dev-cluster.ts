/** The cluster of `lockd dev --islands`, set up by the same commands as a real one. */
import { writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { failure } from "../../../../api/errors.ts";
import type { Lockd } from "../../../../api/lockd.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { connect } from "../../../../cli/connection/connect.ts";
import { asLines } from "../../../../cli/output/plain-text.ts";
import { hostAndPort, isLoopback } from "../../../../cli/serve/listener-options.ts";
import { shellWord } from "../../../../platform/text.ts";
import { type Child, type DevProcesses, isSetting } from "./processes.ts";

const islandNames = ["eu", "us", "ap", "sa", "af"];

/** The pause between attempts to reach a server that is starting. */
const startPollMs = 100;

/** A server that takes longer to report its status counts as down. */
const responseMsMax = 2_000;

/** The config directory for the user's shell. */
const clientName = "client";

const transferScript = [
  "set -e",
  "lockd mutate -k anna /balance=-10",
  "lockd mutate -k bert /balance=+10 --island us",
];

export interface IslandAddress {
  readonly name: string;
  /** `host:port`. */
  readonly listen: string;
}

/** Names the islands and finds their ports. @throws UsageError, listen_failed */
export async function islandAddresses(count: string, listen: string): Promise<IslandAddress[]> {
  if (!/^[2-5]$/.test(count)) {
    throw new UsageError(`--islands "${count}" must be 2, 3, 4 or 5; omit it for one server`);
  }
  const names = islandNames.slice(0, Number(count));
  const { host, port: first } = hostAndPort(listen, "--listen", "127.0.0.1:9341");
  if (!isLoopback(host) || first + names.length > 65_536) {
    const rule = `a loopback address and the first of ${count} ports, such as 127.0.0.1:9341`;
    throw new UsageError(`with --islands, --listen "${listen}" must be ${rule}`);
  }
  const at = (port: number): string => listen.replace(/\d+$/, String(port));
  // All ports stay bound until the last is found, so that port 0 gives different ones.
  const probes = names.map((name) => ({ name, server: createServer() }));
  const found = probes.map(({ name, server }, index) => {
    const port = first === 0 ? 0 : first + index;
    return new Promise<IslandAddress>((resolve, reject) => {
      server.on("error", ({ code }: NodeJS.ErrnoException) => {
        const why = code === "EADDRINUSE" ? "it is in use" : code;
        const advice = `${count} islands take ports from ${first} on, or free ones with`;
        const detail = `island ${name} cannot listen on ${at(port)}: ${why}`;
        reject(failure("listen_failed", `${detail}; ${advice} --listen ${at(0)}`));
      });
      server.listen({ host, port }, () => {
        resolve({ name, listen: at((server.address() as AddressInfo).port) });
      });
    });
  });
  await Promise.allSettled(found);
  await Promise.all(probes.map(({ server }) => new Promise((done) => server.close(done))));
  return await Promise.all(found);
}

/** One island, with a client of its server. */
export class DevIsland {
  readonly name: string;
  readonly endpoint: string;
  readonly lockd: Lockd;
  /** The server's latest process, which may have ended. */
  server: Child;
  readonly #processes: DevProcesses;

  constructor(address: IslandAddress, server: Child, lockd: Lockd, processes: DevProcesses) {
    this.name = address.name;
    this.endpoint = `https://${address.listen}`;
    this.lockd = lockd;
    this.server = server;
    this.#processes = processes;
  }

  /** Kills the server if it runs, starts it again, and waits until it responds. */
  async restart(): Promise<void> {
    const previous = this.server;
    await previous.kill();
    // Another restart may have overtaken this one.
    if (this.server === previous) this.server = this.#processes.start(this.name, ["serve"]);
    const { result } = this.server;
    // `serve` prints nothing, so `result` settles only if the server ends.
    while (!(await this.responds())) await Promise.race([result, sleep(startPollMs)]);
  }

  async responds(): Promise<boolean> {
    const status = this.lockd.islands.status({}, { signal: AbortSignal.timeout(responseMsMax) });
    return await status.then(Boolean, () => false);
  }
}

/** Starts the islands, and resolves once they are one cluster. @throws dev_failed */
export async function startCluster(
  processes: DevProcesses,
  addresses: readonly IslandAddress[],
): Promise<DevIsland[]> {
  const { directory } = processes;
  const [{ name: first = "" } = {}] = addresses;
  const invite = async (...words: readonly string[]) => {
    const invitation = await processes.start(first, ["tc", "invite", ...words, "--json"]).result;
    return { LOCKD_TOKEN: (invitation as { readonly token: string }).token };
  };
  const witness = `disk://${pathToFileURL(path.join(directory, "witness")).pathname}`;
  const init = ["init", first, ...(addresses.length === 2 ? ["--witness", witness] : [])];
  const serve = async (address: IslandAddress) => {
    const { name, listen } = address;
    const [words, token] = name === first ? [init, {}] : [["join"], await invite(name)];
    const flags = ["--listen", listen, "--self", `https://${listen}`, "--json"];
    const server = processes.start(name, ["tc", ...words, ...flags], token);
    await server.result;
    return { address, server };
  };
  const started = await Promise.all(addresses.slice(0, 1).map(serve));
  const clientToken = invite("--client", "dev", "--rw-all");
  const [token, ...joined] = await Promise.all([clientToken, ...addresses.slice(1).map(serve)]);
  await processes.start(clientName, ["connect", "--json"], token).result;
  writeFileSync(path.join(directory, clientName, "transfer.sh"), asLines(transferScript));
  // The sample transfers commit by id, which an ordinary client may not do.
  const env = { LOCKD_CONFIG_DIR: path.join(directory, first) };
  const islands = [...started, ...joined].map(async ({ address, server }) => {
    // No retries: the dashboard and the transfers must notice at once that a server is down.
    const flags = { server: `https://${address.listen}`, retries: "-1" };
    const input = { flags, typed: new Set(["server"]), env, isLongRunning: true };
    return new DevIsland(address, server, (await connect(input)).lockd, processes);
  });
  return await Promise.all(islands);
}

/** Command lines for another shell, which probably has the same variables as `env`. */
export function clusterLinesToTry({ directory }: DevProcesses, env: NodeJS.ProcessEnv): string[] {
  // Such a variable could send the transfer to one of the user's real servers.
  const own = Object.keys(env).filter(
    (name) => isSetting(name) && !/^LOCKD_(CONFIG_DIR|INHERITED|SCREEN_READER)$/.test(name),
  );
  return [
    ...(own.length === 0 ? [] : [`unset ${own.map(shellWord).join(" ")}`]),
    `export LOCKD_CONFIG_DIR=${shellWord(path.join(directory, clientName))}`,
    'lockd run anna --also bert@us -- sh "$LOCKD_CONFIG_DIR/transfer.sh"',
    "lockd get bert --public --island us; lockd tc list",
  ];
}
