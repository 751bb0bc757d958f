/**
 * Real object stores, run by `scripts/service.sh`. Each is started when a test file first asks for
 * it, and ends with that file's process. Where one is not installed, its tests are skipped.
 */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import type { Socket } from "node:net";
import path from "node:path";
import { createInterface } from "node:readline";
import type { TestContext } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";

type Service = "minio" | "azurite" | "ceph" | "postgres" | "pgbouncer";

/** Gets the reason, and must not return. */
export type Skips = Pick<TestContext, "skip"> | { skip(why: string): never };

export interface RunningService {
  readonly endpoint: string;
  /** Gives the script a line of input, and waits until it has acted on it. */
  send(line: "kill" | "start"): Promise<void>;
  /** Ends the service and deletes its data. */
  stop(): Promise<void>;
}

/** The service, or why there is none. */
type Started = RunningService | { readonly missing: string };

const root = path.join(import.meta.dirname, "../..");
export const serviceScript = path.join(root, "scripts/service.sh");
/** The folder into which that script installs. */
export const servicesHome = path.resolve(root, process.env.TEST_SERVICES || "tmp/services");
/** The script's exit code for a service that is missing. */
export const notInstalled = 3;
const running = new Map<Service, Promise<Started>>();

/** Installs what is not there yet. The script says so on stderr, which is passed through. */
export async function install(name: string): Promise<void> {
  const child = spawn(serviceScript, ["install", name], { stdio: ["ignore", "ignore", "inherit"] });
  const [code] = await once(child, "exit");
  if (code !== 0) throw new Error(`scripts/service.sh install ${name} ended with ${code}`);
}

/** Starts a service of its own; `more` is added to the environment of the script. */
export async function start(name: Service, more: NodeJS.ProcessEnv = {}): Promise<Started> {
  const env = { ...process.env, ...more };
  const child = spawn(serviceScript, ["run", name, String(await freePort()), "--tied"], { env });
  let stderr = "";
  child.stderr.on("data", (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  const closed = once(child, "close");
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const handles = [child, ...child.stdio.map((pipe) => pipe as Socket)];
  let waiting = 0;
  // The service keeps this process alive only while somebody waits for it.
  const awaited = async <T>(event: Promise<T>): Promise<T> => {
    waiting += 1;
    for (const handle of handles) handle.ref();
    return event.finally(() => {
      if (--waiting === 0) for (const handle of handles) handle.unref();
    });
  };
  const nextLine = async (): Promise<string> => {
    const { done, value } = await lines.next();
    if (done) throw new Error(`${name} ended with ${(await closed)[0]}:\n${stderr}`);
    return value;
  };
  try {
    return {
      endpoint: await awaited(nextLine()),
      async send(line) {
        child.stdin.write(`${line}\n`);
        await awaited(nextLine());
      },
      async stop() {
        child.stdin.end();
        await awaited(closed);
      },
    };
  } catch (error) {
    if (child.exitCode === notInstalled) return { missing: stderr.trim() };
    throw error;
  }
}

async function endpointOf(name: Service, context: Skips): Promise<string> {
  const starting = running.get(name) ?? start(name);
  running.set(name, starting);
  const started = await starting;
  return "missing" in started ? context.skip(started.missing) : started.endpoint;
}

/** `endpoint` ends in the account. */
export async function azurite(context: Skips) {
  return { endpoint: await endpointOf("azurite", context), account: "lockdtest", key: "bG9ja2Q=" };
}

/** The endpoint of an Azurite of its own that speaks TLS and takes the tokens of Entra ID. */
export async function azuriteWithOAuth(context: Skips, pemFile: string): Promise<string> {
  const started = await start("azurite", { AZURITE_PEM: pemFile });
  return "missing" in started ? context.skip(started.missing) : started.endpoint;
}

export interface RealBucket {
  /** Of a store that does not exist yet. */
  readonly url: string;
  readonly env: Readonly<Record<string, string>>;
}

/** A new bucket. */
export async function realBucket(name: "minio" | "ceph", context: Skips): Promise<RealBucket> {
  const endpoint = await endpointOf(name, context);
  const { CreateBucketCommand, S3Client } = await import("@aws-sdk/client-s3");
  const credentials = { accessKeyId: "lockd-test", secretAccessKey: "lockd-test-secret" };
  const client = new S3Client({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
  const bucket = `lockd-${randomUUID()}`;
  await client.send(new CreateBucketCommand({ Bucket: bucket }));
  client.destroy();
  return {
    url: `s3://${new URL(endpoint).host}/${bucket}/store?insecure=1`,
    env: {
      LOCKD_S3_ACCESS_KEY_ID: credentials.accessKeyId,
      LOCKD_S3_SECRET_ACCESS_KEY: credentials.secretAccessKey,
    },
  };
}
