/** Clients that disconnect at any point of any request: the server survives and leaks nothing. */
import { once } from "node:events";
import { existsSync, readdirSync, readlinkSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { clusterCalls } from "../../src/api/operations/cluster.ts";
import { islandCalls } from "../../src/api/operations/islands.ts";
import type { BodyStream } from "../../src/ports/store.ts";
import { type RealServer, startRealServer } from "../support/real-server.ts";
import { routes } from "../support/routes.ts";
import { slowBodies } from "../support/slow-bodies.ts";
import { until } from "../support/until.ts";
import { post } from "./raw-chunks.ts";
import { call, RawConnection } from "./raw-http.ts";

/** Bytes of every long body: more than the sockets between server and client hold. */
const size = 8 * 1024 * 1024;

/** Milliseconds of silence after which a short or endless response counts as fully received. */
const saidMs = 60;

/** Milliseconds a busy machine may take to send what is sure to come. */
const busyMsMax = 120_000;

let directory: string;
let server: RealServer;
const bodies = new Set<BodyStream>();
let held: Readonly<Record<string, string>>;
const unhandled: unknown[] = [];
const note = (error: unknown): void => void unhandled.push(error);

beforeAll(async () => {
  process.on("unhandledRejection", note);
  directory = await mkdtemp(join(tmpdir(), "lockd-broken-"));
  server = await startRealServer({ directory, around: (store) => slowBodies(store, bodies) });
  const state = JSON.stringify({ text: "x".repeat(size) });
  const release = { "X-Lockd-Release": "commit" };
  await change("/v1/update?key=long", { body: state, headers: release });
  await change("/v1/attachments?key=files&name=a", { body: state });
  held = (await leaseFor("/?key=long")).headers;
});

afterAll(async () => {
  await server.stop();
  await rm(directory, { recursive: true, force: true });
  process.off("unhandledRejection", note);
});

/** The headers of a new lease of the key that the target names, and the lease itself. */
async function leaseFor(target: string) {
  const key = new URL(target, server.url).searchParams.get("key");
  const body = JSON.stringify({ key, owner: "w", ttl_seconds: 1_800 });
  const { json } = await call(`${server.url}/v1/acquire`, { body });
  const headers = {
    "X-Lease-ID": String(json.lease_id),
    "X-Txn-ID": String(json.txn_id),
    "X-Fencing-Token": String(json.fencing_token),
  };
  return { headers, body: JSON.stringify({ key, lease_id: json.lease_id, txn_id: json.txn_id }) };
}

/** Changes something under a lease, and commits it. */
async function change(target: string, parts: { body: string; headers?: object }): Promise<void> {
  const lease = await leaseFor(target);
  const headers = { ...lease.headers, ...parts.headers };
  expect(await call(`${server.url}${target}`, { body: parts.body, headers })).toMatchObject({
    status: 200,
  });
  await call(`${server.url}/v1/release`, lease);
}

const lines = (headers: object): string[] =>
  Object.entries(headers).map(([name, value]) => `${name}: ${value}`);

const formHead = (meta: object): string =>
  `--b\r\nContent-Disposition: form-data; name="meta"\r\n\r\n${JSON.stringify(meta)}\r\n` +
  '--b\r\nContent-Disposition: form-data; name="payload"\r\n\r\n';

const formType = { "Content-Type": "multipart/related; boundary=b" };

async function enqueue(queue: string): Promise<void> {
  const body = `${formHead({ queue, max_deliveries: 1 })}${"x".repeat(size)}\r\n--b--\r\n`;
  const response = await call(`${server.url}/v1/queue/enqueue`, { body, headers: formType });
  expect(response.status).toBe(200);
}

async function taking(target: string): Promise<string> {
  await enqueue("jobs");
  return post(target, JSON.stringify({ queue: "jobs", owner: "w", wait_seconds: 120 }));
}

async function deadLetter(target: string): Promise<string> {
  await enqueue("dead");
  const taken = JSON.stringify({ queue: "dead", owner: "w" });
  const { text } = await call(`${server.url}/v1/queue/dequeue`, { body: taken });
  const { message } = JSON.parse(/^\{"message":.*$/m.exec(text)?.[0] ?? "{}");
  const nack = JSON.stringify({
    queue: "dead",
    message_id: message.message_id,
    lease_id: message.lease_id,
    fencing_token: message.fencing_token,
    txn_id: message.txn_id,
    meta_etag: message.meta_etag,
  });
  expect((await call(`${server.url}/v1/queue/nack`, { body: nack })).status).toBe(200);
  return post(target, JSON.stringify({ queue: "dead", message_id: message.message_id }));
}

const get = (target: string): string => `GET ${target} HTTP/1.1\r\nHost: x\r\n\r\n`;

/** Makes the text of a request for a route. */
type Request = (route: string) => string | Promise<string>;

/** Requests whose responses are long, each beside the route it belongs to. */
const long: readonly (readonly [string, Request])[] = [
  ["/v1/get", (path) => get(`${path}?key=long&public=1`)],
  ["/v1/get", (path) => post(`${path}?key=long`, "", lines(held))],
  ["/v1/attachment", (path) => get(`${path}?key=files&name=a&public=1`)],
  ["/v1/query", (path) => post(`${path}?return=documents&engine=scan`, "{}")],
  ["/v1/queue/dequeue", taking],
  ["/v1/queue/dequeueWithState", taking],
  ["/v1/queue/subscribe", taking],
  ["/v1/queue/subscribeWithState", taking],
  ["/v1/x/queue/dlq/show", deadLetter],
  ["/v1/x/backup", get],
];

const endless: readonly (readonly [string, Request])[] = [
  ["/v1/queue/watch", (path) => post(path, '{"queue":"jobs"}')],
  ["/v1/x/events", get],
];

/** Routes that respond in one write, however much it is. */
const respondingAtOnce = [
  "/v1/acquire",
  "/v1/keepalive",
  "/v1/release",
  "/v1/update",
  "/v1/remove",
  "/v1/metadata",
  "/v1/x/abandon",
  "/v1/x/await-slot",
  "/v1/mutate",
  "/v1/describe",
  "/v1/attachments",
  "/v1/namespace",
  "/v1/index/flush",
  "/v1/queue/enqueue",
  "/v1/queue/ack",
  "/v1/queue/nack",
  "/v1/queue/extend",
  "/v1/x/queue/ack-many",
  "/v1/queue/stats",
  "/v1/x/queue/list",
  "/v1/x/queue/dlq/list",
  "/v1/x/queue/cancel",
  "/v1/x/queue/configure",
  "/v1/x/queue/purge",
  "/v1/x/queue/outcome",
  "/v1/x/queue/outcomes/purge",
  "/v1/x/queue/retry",
  "/v1/x/schedule/run",
  "/v1/x/replace",
  "/v1/x/schedule/add",
  "/v1/x/schedule/list",
  "/v1/x/schedule/remove",
  "/v1/x/store-id",
  "/v1/x/queue/dlq/redrive",
  "/v1/x/queue/dlq/purge",
  "/v1/x/queue/enqueue-many",
  "/v1/txn/decide",
  "/v1/txn/commit",
  "/v1/txn/rollback",
  "/v1/txn/replay",
  "/v1/x/txn/list",
  "/v1/x/txn/explain",
  "/v1/x/status",
  "/v1/x/overview",
  "/v1/x/names",
  "/v1/x/messages",
  "/v1/x/restore",
  "/healthz",
  "/readyz",
  "/v1/txn/resolve",
  "/v1/tc/enroll",
  "/openapi.json",
  "/v1/x/version",
  "/v1/x/revocations",
  "/v1/x/revocations/add",
  "/v1/x/revocations/clients",
  "/v1/x/revocations/exchange",
  ...Object.values({ ...clusterCalls, ...islandCalls }).map(({ path }) => path),
];

test("every route is among those whose responses are aborted here", () => {
  const known = new Set([...[...long, ...endless].map(([route]) => route), ...respondingAtOnce]);
  expect([...known].sort()).toEqual([...routes.keys()].sort());
});

type Leave = (connection: RawConnection) => void;

/** Ways to disconnect: a reset, a close, and a half-close followed by a close. */
const ways: readonly Leave[] = [
  ({ socket }) => socket.resetAndDestroy(),
  ({ socket }) => socket.destroy(),
  ({ socket }) => {
    socket.end();
    setTimeout(() => socket.destroy(), saidMs);
  },
];

/**
 * Bytes of the response after which the client leaves: before the head, with its first byte, in the
 * first quarter of a long body, and while the rest of it, one piece, is being written.
 */
const points = [0, 1, 0.1 * size, 0.3 * size];

interface Break {
  readonly bytes: number;
  readonly leave: Leave;
  /** Milliseconds to wait for the first byte, and for each further one. */
  readonly firstMs: number;
  readonly quietMs: number;
}

/** Sends a request and disconnects after that many bytes or on silence. Returns the bytes read. */
async function breakOff(said: string, { bytes, leave, firstMs, quietMs }: Break): Promise<number> {
  const connection = new RawConnection(server.url);
  const { socket } = connection;
  await once(socket, "connect");
  let received = 0;
  await new Promise<void>((resolve) => {
    let quiet = setTimeout(resolve, bytes === 0 ? 0 : firstMs);
    socket.removeAllListeners("data");
    socket.on("data", (chunk: Buffer) => {
      received += chunk.length;
      clearTimeout(quiet);
      if (received < bytes) quiet = setTimeout(resolve, quietMs);
      else resolve();
    });
    socket.once("close", resolve);
    connection.say(said);
  });
  leave(connection);
  await connection.closed();
  return received;
}

/** Fails unless the server still responds and has closed all it opened for disconnected clients. */
async function expectCalm(): Promise<void> {
  expect((await call(`${server.url}/healthz`)).status).toBe(200);
  const idle = { bodies: 0, files: [], uploads: [] };
  await until(() => expect(leftOpen()).toEqual(idle));
  expect(unhandled.splice(0)).toEqual([]);
}

/** Bodies being read, files of bodies that this process has open, and uploads on the way. */
function leftOpen() {
  const content = join(directory, "content");
  const descriptors = existsSync("/proc/self/fd") ? readdirSync("/proc/self/fd") : [];
  return {
    bodies: bodies.size,
    files: descriptors.map(targetOf).filter((file) => file.startsWith(content)),
    uploads: readdirSync(join(content, "tmp")),
  };
}

function targetOf(descriptor: string): string {
  try {
    return readlinkSync(`/proc/self/fd/${descriptor}`);
  } catch {
    return "";
  }
}

/** Disconnects in every way at every point; returns the most bytes read of any one response. */
async function walk(route: string, request: Request, quietMs = saidMs): Promise<number> {
  let most = 0;
  for (const leave of ways) {
    const broken = points.map(async (bytes) =>
      breakOff(await request(route), { bytes, leave, firstMs: busyMsMax, quietMs }),
    );
    most = Math.max(most, ...(await Promise.all(broken)));
  }
  await expectCalm();
  return most;
}

test.each(long)("a long response of %s may be aborted", async (route, request) => {
  expect(await walk(route, request, busyMsMax)).toBeGreaterThanOrEqual(0.3 * size);
});

test.each(endless)("an endless response of %s may be aborted", async (route, request) => {
  expect(await walk(route, request)).toBeGreaterThan(0);
});

test.concurrent.each(respondingAtOnce)("a response of %s may be broken off", async (route) => {
  expect(await walk(route, (target) => post(target, "{}"))).toBeGreaterThan(0);
});

/** Requests whose body starts out valid and is cut off at various points. */
async function beginnings(route: string): Promise<readonly string[]> {
  const target = `${route}?key=${route.slice(1)}&name=a&queue=uploads&owner=w`;
  const { headers } = await leaseFor(target);
  const isForm = route === "/v1/queue/enqueue";
  const body = `${isForm ? formHead({ queue: "uploads" }) : '{"text":"'}${"x".repeat(200_000)}`;
  return [`Content-Length: ${size}`, "Transfer-Encoding: chunked"].flatMap((length) => {
    const named = lines({ ...headers, ...(isForm ? formType : {}) });
    const head = [`POST ${target} HTTP/1.1`, "Host: x", length, ...named, "", ""].join("\r\n");
    const frame = length.startsWith("T") ? `${size.toString(16)}\r\n` : "";
    return [0, 1, 100_000, body.length].map((sent) => `${head}${frame}${body.slice(0, sent)}`);
  });
}

test.each([...routes.keys()])("a request to %s may be aborted", async (route) => {
  const said = await beginnings(route);
  const times = { firstMs: saidMs, quietMs: saidMs };
  await Promise.all(
    ways.flatMap((leave) => said.map((text) => breakOff(text, { bytes: size, leave, ...times }))),
  );
  await expectCalm();
});
