/** Two islands and a witness on this machine: certificates, servers, and who votes. */
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { createClient, type LockdClient } from "lockd";
import { freePort } from "./free-port.ts";
import { lockdProgram, Program, type Use, untilReachable } from "./sandbox.ts";

export interface Island {
  readonly name: string;
  readonly url: string;
  /** With an ordinary certificate. */
  readonly client: LockdClient;
  /** With the TC client certificate, which has rights in all namespaces. */
  readonly operator: LockdClient;
  /** The process that was started last. */
  server: Program;
  /** Starts its server again, on the same store. */
  restart(): void;
}

/** Resolves when both islands and the witness vote. */
export async function twoIslands(directory: string, use: Use): Promise<[Island, Island]> {
  // For a test only: a new leader within seconds rather than a minute.
  const env = { LOCKD_CONFIG_DIR: directory, LOCKD_TEST: "1", LOCKD_TEST_TC_LEASE_TTL: "1s" };
  const issue = (...words: string[]) =>
    promisify(execFile)(process.execPath, [lockdProgram, "auth", "new", ...words], {
      env: { ...process.env, ...env },
    });
  const pem = (name: string): string => path.join(directory, `${name}.pem`);
  await issue("ca");
  await issue("server", "--out", pem("east"));
  await Promise.all([issue("server", "--out", pem("west")), issue("client"), issue("tcclient")]);

  const freeUrl = async (): Promise<string> => `https://127.0.0.1:${await freePort()}`;
  const urls = { east: await freeUrl(), west: await freeUrl() };
  const island = (name: keyof typeof urls): Island => {
    const url = urls[name];
    const words = [
      "serve",
      "--store",
      `disk://${path.join(directory, name)}`,
      "--bundle",
      pem(name),
      "--listen",
      new URL(url).host,
      "--self",
      url,
      "--join",
      Object.values(urls).join(),
      "--tc-allow-default-ca",
      "--log-level",
      "error",
    ];
    const start = (): Program => use(new Program(lockdProgram, words, env));
    const server = start();
    // A transaction runs again only after a confirmed rollback, which may wait for an election.
    const clientWith = (bundle: string): LockdClient =>
      use(createClient({ endpoints: url, bundlePath: pem(bundle), closeTimeoutMs: 60_000 }));
    const clients = { client: clientWith("client"), operator: clientWith("tc-client") };
    const restart = (): void => {
      made.server = start();
    };
    const made: Island = { name, url, ...clients, server, restart };
    return made;
  };
  const both: [Island, Island] = [island("east"), island("west")];

  // As `lockd tc vote EAST WEST disk://...` does.
  await untilReachable("the voters are named", async () => {
    const { operator } = await leaderOf(both);
    const { config } = await operator.tc.islands();
    const voters = config?.islands.map((backendHash) => ({ backendHash })) ?? [];
    const witness = { store: `disk://${path.join(directory, "witness")}` };
    return voters.length === 2 && (await operator.tc.vote({ voters: [...voters, witness] }));
  });
  for (const { name, client } of both) {
    await untilReachable(`${name} sees three voters`, async () => {
      const { islands, witnesses } = await client.tc.islands();
      return [...islands, ...witnesses].filter(({ role }) => role === "voter").length === 3;
    });
  }
  return both;
}

export function leaderOf(islands: readonly Island[]): Promise<Island> {
  return untilReachable("a leader", async () => {
    const leader = (await islands[0]?.client.tc.islands())?.leaderEndpoint;
    return islands.find(({ url }) => url === leader);
  });
}
