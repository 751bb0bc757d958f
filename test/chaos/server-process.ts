/** A server process that chaos tests start and kill. Needs `npm run build` first. */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { TestCa } from "../support/certificates.ts";
import { until } from "../support/until.ts";

export const program = path.join(import.meta.dirname, "../../bin/lockd.js");

/** The server's own config directory, so that the user's bundles and settings do not count. */
const configDirectory = mkdtempSync(path.join(tmpdir(), "lockd-chaos-config-"));
process.on("exit", () => rmSync(configDirectory, { recursive: true, force: true }));

/** Flags that make a new store an encrypted one. */
export async function encryptionFlags(): Promise<string[]> {
  // Named server.pem, it would turn on TLS for the servers of later tests.
  const bundle = path.join(configDirectory, "encryption.pem");
  writeFileSync(bundle, (await (await TestCa.make()).server()).pem, { mode: 0o600 });
  return ["--bundle", bundle, "--disable-mtls"];
}

export function startServer(directory: string, port: number, flags: string[] = []): ChildProcess {
  const args = ["serve", "--store", `disk://${directory}`, "--listen", `127.0.0.1:${port}`];
  const child = spawn(process.execPath, [program, ...args, ...flags, "--log-level", "error"], {
    env: { ...process.env, LOCKD_CONFIG_DIR: configDirectory },
    stdio: ["ignore", "inherit", "inherit"],
  });
  child.on("exit", (code) => {
    if (code !== null && code !== 0) throw new Error(`the server ended with ${code}`);
  });
  return child;
}

/** Even cycles use WebSocket, odd cycles HTTP. */
export function clientOf(port: number, cycle: number): HttpLockd {
  const wire = cycle % 2 === 0 ? "announced" : "never";
  return new HttpLockd({ endpoints: `http://127.0.0.1:${port}`, failureRetries: 0, wire });
}

export async function untilServing(lockd: HttpLockd): Promise<void> {
  await until(() => lockd.describe({ key: "probe" }));
}
