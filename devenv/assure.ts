/**
 * Checks a running devenv from outside: one update over mutual TLS must show in the bucket, in the
 * traces and in the metrics. The flags name other addresses; an empty one skips its step.
 */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs, promisify } from "node:util";
import { paginateListObjectsV2, S3Client } from "@aws-sdk/client-s3";

const defaults = {
  bucket: "http://lockddev:lockddevpass@127.0.0.1:9000/lockd-data",
  server: "https://127.0.0.1:9341",
  bundle: path.join(import.meta.dirname, "out/client-1.pem"),
  islands: path.join(import.meta.dirname, "islands.yaml"),
  metrics: "http://127.0.0.1:9464",
  jaeger: "http://127.0.0.1:16686",
  prometheus: "http://127.0.0.1:9090",
  grafana: "http://admin:admin@127.0.0.1:3000",
  /** Seconds that a step waits for what arrives late: a scrape, a batch of spans, a start. */
  wait: "60",
};

type Settings = typeof defaults;
type Step = readonly [name: string, address: string, check: () => Promise<unknown>];

const program = path.join(import.meta.dirname, "../bin/lockd.js");
const requestMsMax = 30_000;
const pauseMs = 200;

function stepsOf(settings: Settings): Step[] {
  const { bucket, server, islands, metrics, jaeger, prometheus, grafana } = settings;
  const traceId = randomBytes(16).toString("hex");
  const soon = (check: () => Promise<unknown>) => () => repeat(check, Number(settings.wait) * 1000);
  const shows = (base: string, route: string, wanted: RegExp) =>
    soon(async () => {
      if (!wanted.test(await textAt(base, route))) throw new Error(`${route} lacks ${wanted}`);
    });
  let before = new Set<string>();
  const noteFrames = async (): Promise<void> => {
    before = new Set(await framesIn(bucket));
  };
  const hasNewFrames = async (): Promise<void> => {
    const frames = await framesIn(bucket);
    if (frames.every((name) => before.has(name))) throw new Error("there is nothing new in log/");
  };
  return [
    ["MinIO has the bucket", bucket, soon(noteFrames)],
    ["lockd is ready", metrics, shows(metrics, "/readyz", /^/)],
    ["acquire, update and release over mTLS", server, () => updateOnce(settings, traceId)],
    ["the update is in the bucket", bucket, hasNewFrames],
    ["a transaction commits on both islands", islands, soon(() => commitOnBoth(islands, traceId))],
    ["lockd counts the lease", metrics, shows(metrics, "/metrics", /^lockd_lease_acq.* [1-9]/m)],
    [
      "Jaeger has the trace",
      jaeger,
      shows(jaeger, `/api/v3/traces/${traceId}`, /lockd\.http\.acq/),
    ],
    [
      "Prometheus scrapes lockd",
      prometheus,
      shows(prometheus, '/api/v1/query?query=up{job="lockd"}==1', /"job":"lockd"/),
    ],
    ["Grafana has the board", grafana, shows(grafana, "/api/search", /Lockd Overview/)],
  ];
}

/** Runs lockd with these settings alone: the caller's own must not send an update elsewhere. */
function lockdWith(settings: NodeJS.ProcessEnv) {
  const others = Object.entries(process.env).filter(([name]) => !name.startsWith("LOCKD_"));
  const env = { ...Object.fromEntries(others), ...settings };
  return async (words: readonly string[], input = ""): Promise<string> => {
    const running = promisify(execFile)(program, words, { env, timeout: 2 * requestMsMax });
    running.child.stdin?.on("error", () => {}).end(input);
    return (await running).stdout;
  };
}

async function commitOnBoth(config: string, mark: string): Promise<void> {
  const lockd = lockdWith({ LOCKD_CONFIG: config, LOCKD_CONFIG_DIR: path.dirname(config) });
  const key = "devenv-islands";
  const script = `for on in a b; do "$0" set -k ${key} --island $on /mark=m${mark} || exit; done`;
  await lockd(["run", key, "--island=a", `--also=${key}@b`, "--", "sh", "-c", script, program]);
  for (const island of ["a", "b"]) {
    const state = await lockd(["get", key, "--public", "--island", island]);
    if (!state.includes(mark)) throw new Error(`${island} has not committed: ${state}`);
  }
}

async function updateOnce({ server, bundle }: Settings, traceId: string): Promise<void> {
  if (!existsSync(bundle)) throw new Error(`${bundle} is missing; the service lockd-init makes it`);
  const lockd = lockdWith({
    LOCKD_CONFIG_DIR: path.dirname(bundle),
    LOCKD_CLIENT_SERVER: server,
    LOCKD_CLIENT_BUNDLE: bundle,
    TRACEPARENT: `00-${traceId}-${randomBytes(8).toString("hex")}-01`,
  });
  const key = ["--key", "devenv-assure"];
  // Outwaits the lease of an earlier run that failed half-way.
  const acquire = ["acquire", ...key, "--ttl", "30s", "--block", "40s", "--json"];
  const lease = JSON.parse(await lockd(acquire)) as Record<string, unknown>;
  const held = [...key, "--lease", `${lease.lease_id}`, "--txn-id", `${lease.txn_id}`];
  held.push("--fencing-token", `${lease.fencing_token}`);
  await lockd(["update", ...held], JSON.stringify({ trace: traceId }));
  await lockd(["release", ...held]);
  const state = await lockd(["get", ...key, "--public"]);
  if (!state.includes(traceId)) throw new Error(`the state was not committed: ${state}`);
}

async function framesIn(bucket: string): Promise<string[]> {
  const { origin, username, password, pathname } = new URL(bucket);
  const client = new S3Client({
    endpoint: origin,
    region: "us-east-1",
    forcePathStyle: true,
    maxAttempts: 1,
    credentials: { accessKeyId: username, secretAccessKey: decodeURIComponent(password) },
  });
  const names: string[] = [];
  const pages = paginateListObjectsV2(
    { client },
    { Bucket: pathname.slice(1), Prefix: "log/" },
    { abortSignal: AbortSignal.timeout(requestMsMax) },
  );
  for await (const { Contents = [] } of pages) names.push(...Contents.map(({ Key = "" }) => Key));
  return names;
}

async function textAt(base: string, route: string): Promise<string> {
  const { origin, username, password } = new URL(base);
  const login = btoa(decodeURIComponent(`${username}:${password}`));
  const response = await fetch(origin + route, {
    headers: username === "" ? {} : { authorization: `Basic ${login}` },
    signal: AbortSignal.timeout(requestMsMax),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${route} responds with ${response.status}`);
  return text;
}

async function repeat(check: () => Promise<unknown>, waitMs: number): Promise<unknown> {
  for (const end = performance.now() + waitMs; performance.now() < end; await sleep(pauseMs)) {
    try {
      return await check();
    } catch {
      // The last attempt tells why.
    }
  }
  return check();
}

async function assure(): Promise<number> {
  let doing = "reading the flags";
  try {
    const flags = Object.keys(defaults).map((name) => [name, { type: "string" }] as const);
    const { values } = parseArgs({ options: Object.fromEntries(flags) });
    for (const [name, address, check] of stepsOf({ ...defaults, ...values })) {
      const local = existsSync(address) ? address : "an address that is no URL";
      doing = `"${name}" at ${URL.parse(address)?.origin ?? local}`;
      if (address !== "") await check();
      console.log(`${address === "" ? "skipped" : "ok     "} ${name}`);
    }
    console.log("devenv assurance succeeded");
    return 0;
  } catch (error) {
    const { message, cause } = error as Error;
    const why = cause instanceof Error ? cause.message : message;
    console.error(`devenv assurance failed: ${doing}: ${why.trim()}`);
    return 1;
  }
}

process.exitCode = await assure();
