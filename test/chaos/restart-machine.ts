/** The servers that the chaos test of restarts stops and starts, and the shells that use them. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, symlinkSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import path from "node:path";
import { text } from "node:stream/consumers";
import { freePort } from "../../examples/support/free-port.ts";
import { readCredentials } from "../../src/security/client-credentials.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { TestCa } from "../support/certificates.ts";
import { until } from "../support/until.ts";
import { program, startServer } from "./server-process.ts";

export interface SetUp {
  readonly name: string;
  /** A second server waits on the same store, and clients name both. */
  readonly hasStandby: boolean;
  readonly hasTls: boolean;
}

interface Server {
  readonly port: number;
  readonly url: string;
  child?: ChildProcess;
}

/** The paths of the bundles for mutual TLS. */
interface Bundles {
  readonly server: string;
  readonly client: string;
}

export class Machine {
  readonly setUp: SetUp;
  readonly #sandbox = new Sandbox();
  readonly #shells = new Set<ChildProcess>();
  readonly #servers: Server[] = [];
  #owner: Server | undefined;
  #bundles: Bundles | undefined;

  constructor(setUp: SetUp) {
    this.setUp = setUp;
  }

  /** What `createClient` needs to reach the servers. */
  get connection(): { readonly endpoints: string[]; readonly bundlePath?: string } {
    const endpoints = this.#servers.map(({ url }) => url);
    return { endpoints, ...(this.#bundles && { bundlePath: this.#bundles.client }) };
  }

  /** Starts the owner, and then the standby if there is one. */
  async start(drains: boolean): Promise<void> {
    const { hasStandby, hasTls } = this.setUp;
    if (hasTls) this.#bundles = await issueBundles(this.#sandbox.directory);
    while (this.#servers.length < (hasStandby ? 2 : 1)) {
      const port = await freePort();
      const server = { port, url: `${hasTls ? "https" : "http"}://127.0.0.1:${port}` };
      this.#servers.push(server);
      this.#owner ??= server;
      await this.#startServer(server, drains);
    }
  }

  /** False from the moment at which the owner begins to stop. */
  isOwnerReady(): Promise<boolean> {
    return this.#passes(this.#owner, "/readyz");
  }

  stopOwner(): Promise<void> {
    return stopServer(this.#owner, "SIGTERM");
  }

  /** Starts the stopped owner again. In a pair it comes back as the standby. */
  async bringBack(drains: boolean): Promise<void> {
    const stopped = this.#owner;
    assert(stopped !== undefined, "the machine has not started");
    const standby = this.#servers.find((server) => server !== stopped);
    if (standby !== undefined) {
      await until(() => this.#passes(standby, "/readyz?serving=1"));
      this.#owner = standby;
    }
    await this.#startServer(stopped, drains);
  }

  shell(script: string, name = "") {
    // Only the start script passes descriptor 3 on to a command.
    const lockd = path.join(this.#sandbox.directory, "lockd");
    if (!existsSync(lockd)) symlinkSync(program, lockd);
    const env = {
      ...this.#sandbox.env,
      ...this.#sandbox.pathEnv(),
      LOCKD_CLIENT_SERVER: this.connection.endpoints.join(),
      LOCKD_CLIENT_BUNDLE: this.#bundles?.client,
      NAME: name,
    };
    const child = spawn("/bin/sh", ["-ec", `exec 3<&0; ${script}`], { env, detached: true });
    this.#shells.add(child);
    child.on("exit", () => this.#shells.delete(child)).stdin.on("error", () => {});
    const ended = Promise.all([once(child, "exit"), text(child.stderr)]).then(([[code], stderr]) =>
      code === 0 ? undefined : `exit code ${code}: ${stderr}`,
    );
    return { child, ended };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { pid } of this.#shells) if (pid !== undefined) process.kill(-pid, "SIGKILL");
    await Promise.all(this.#servers.map((server) => stopServer(server, "SIGKILL")));
    this.#sandbox.remove();
  }

  async #startServer(server: Server, drains: boolean): Promise<void> {
    const flags = ["--drain-grace", drains ? "1s" : "0s"];
    if (this.#bundles !== undefined) flags.push("--bundle", this.#bundles.server);
    if (this.setUp.hasStandby) flags.push("--self", server.url);
    server.child = startServer(path.join(this.#sandbox.directory, "store"), server.port, flags);
    await until(() => this.#passes(server, "/readyz"));
    const isServing = await this.#passes(server, "/readyz?serving=1");
    assert.equal(isServing, server === this.#owner, `${server.url} has started in the wrong role`);
  }

  /** True if the server passes a health check, and has not begun to stop. */
  #passes(server: Server | undefined, check: string): Promise<boolean> {
    assert(server !== undefined, "the machine has not started");
    const tls = this.#bundles && readCredentials(this.#bundles.client).tls;
    const options = { agent: false, ...(tls && { ...tls, ca: [...tls.ca] }) };
    return new Promise((resolve) => {
      const request = (tls ? https : http).get(`${server.url}${check}`, options, (response) => {
        response.resume();
        resolve(response.statusCode === 200 && !("shutdown-imminent" in response.headers));
      });
      request.on("error", () => resolve(false));
    });
  }
}

async function stopServer(server: Server | undefined, signal: NodeJS.Signals): Promise<void> {
  if (server?.child?.kill(signal)) await once(server.child, "exit");
}

async function issueBundles(directory: string): Promise<Bundles> {
  const ca = await TestCa.make();
  const server = path.join(directory, "server.pem");
  const client = path.join(directory, "client.pem");
  writeFileSync(server, (await ca.server({ hosts: ["127.0.0.1"] })).pem, { mode: 0o600 });
  writeFileSync(client, (await ca.client()).pem, { mode: 0o600 });
  return { server, client };
}
