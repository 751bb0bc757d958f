/**
 * Real object stores, run by `scripts/service.sh`. Each is started when a test file first asks for
 * it, and ends with that file's process. Where one is not installed, its tests are skipped.
 */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import type { Socket } from "node:net";
import path from "node:path";
import type { TestContext } from "vitest";
import { freePort } from "../chaos/server-process.ts";

type Service = "minio" | "azurite" | "ceph";

/** Gets the reason, and must not return. */
type Skips = Pick<TestContext, "skip"> | { skip(why: string): never };

/** The endpoint, or why there is none. */
type Started = { readonly endpoint: string } | { readonly missing: string };

const script = path.join(import.meta.dirname, "../../scripts/service.sh");
const notInstalled = 3;
const running = new Map<Service, Promise<Started>>();

async function start(name: Service, more: NodeJS.ProcessEnv = {}): Promise<Started> {
  const env = { ...process.env, ...more };
  const child = spawn(script, ["run", name, String(await freePort()), "--tied"], { env });
  let stderr = "";
  child.stderr.on("data", (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  return new Promise((resolve, reject) => {
    child.on("error", reject);
    child.on("close", (code) => {
      if (code === notInstalled) resolve({ missing: stderr.trim() });
      else reject(new Error(`${name} ended with ${code}:\n${stderr}`));
    });
    child.stdout.once("data", (line: Buffer) => {
      child.unref();
      for (const pipe of child.stdio) (pipe as Socket).unref();
      resolve({ endpoint: line.toString().trim() });
    });
  });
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
