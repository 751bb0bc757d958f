/** The calls between islands, from our client through a real server to a stub. */

import { afterAll, beforeAll, expect, test } from "vitest";
import { failure } from "../../../../src/api/errors.ts";
import type { Lockd, ServedLockd } from "../../../../src/api/lockd.ts";
import { clusterCalls } from "../../../../src/api/operations/cluster.ts";
import { type AnyFields, type Field, rowsOf } from "../../../../src/api/operations/fields.ts";
import { islandCalls } from "../../../../src/api/operations/islands.ts";
import { keyCalls } from "../../../../src/api/operations/keys.ts";
import type {
  AnyPlainOperation,
  PlainOperation,
} from "../../../../src/api/operations/operation.ts";
import { queueCalls } from "../../../../src/api/operations/queues.ts";
import { txnCalls } from "../../../../src/api/operations/transactions.ts";
import { HttpLockd } from "../../../../src/client/transports/http/http-lockd.ts";
import { OutgoingCall } from "../../../../src/client/transports/http/outgoing-call.ts";
import { HttpPeers } from "../../../../src/features/islands/server/http-peers.ts";
import { SystemClock } from "../../../../src/platform/clock.ts";
import { systemRandom } from "../../../../src/platform/random.ts";
import { silentTelemetry } from "../../../../src/ports/telemetry.ts";
import { type RunningServer, startServer } from "../../../../src/server/server.ts";
import { call } from "../../../server/raw-http.ts";
import { featureRoutes } from "../../../support/routes.ts";

let received: unknown;
let respond: () => unknown = () => ({});

async function listen(request: unknown): Promise<unknown> {
  received = request;
  return respond();
}

const face = new Proxy({}, { get: () => listen });
const lockd = {
  cluster: face,
  islands: face,
  transactions: face,
  queues: face,
  acquire: listen,
  queries: { namespaceConfig: async () => ({}) },
  beginDrain: () => {},
} as unknown as ServedLockd;

const peers = new HttpPeers({ connectTimeoutMs: 600_000 });
const patient = { timeoutMs: 600_000 };
let server: RunningServer;
let url = "";

beforeAll(async () => {
  server = await startServer({
    version: "1.2.3",
    featureRoutes,
    lockd,
    clock: new SystemClock(),
    random: systemRandom(),
    telemetry: silentTelemetry,
    drainGraceMs: 0,
    shutdownTimeoutMs: 0,
    bodyIdleTimeoutMs: 0,
    listeners: [{ proto: "tcp", host: "127.0.0.1", port: 0 }],
    onBug: (error) => expect.soft(error).toBeUndefined(),
  });
  url = server.endpoints[0] ?? "";
});

afterAll(async () => {
  await peers.close();
  await server.stop();
});

/** An object in which every field, at any depth, has a value. */
function filled(fields: AnyFields): Record<string, unknown> {
  return Object.fromEntries(rowsOf(fields).map(({ name, field }) => [name, sample(name, field)]));
}

function sample(name: string, { kind, allowed, of = {} }: Field<unknown>): unknown {
  if (kind === "string") return allowed?.at(-1) ?? `a-${name}`;
  if (kind === "strings") return [name, "another"];
  if (kind === "list") return [filled(of), filled(of)];
  if (kind === "object") return filled(of);
  if (kind === "any") return [3, "0123456789012345"];
  return kind === "boolean" || kind === "true" ? true : 1_000 + name.length;
}

const calls: AnyPlainOperation[] = [
  ...Object.values(clusterCalls),
  ...Object.values(islandCalls),
  txnCalls.decide,
  txnCalls.resolve,
];

test.each(calls)("$name arrives whole, and so does its response", async (any) => {
  const operation = any as unknown as PlainOperation<unknown, unknown>;
  respond = () => filled(any.response);
  expect(await peers.call(url, operation, filled(any.request), patient)).toEqual(respond());
  expect(received).toEqual(filled(any.request));
});

const post = (path: string, body: unknown, headers = {}) =>
  call(`${url}/v1/${path}`, { body: JSON.stringify(body), headers });

test("lists that are null or missing are empty inside an object", async () => {
  respond = () => filled(islandCalls.admit.response);
  await post("tc/admit", { config: { cluster_id: "c", epoch: 1, islands: null, voters: null } });
  const config = { clusterId: "c", epoch: 1, islands: [], voters: [], previous: [] };
  expect(received).toEqual({ config });
});

test.each([
  [{ votes: {} }, 'field "votes" must be an array of objects'],
  [{ votes: [null] }, 'field "votes" must be an array of objects'],
  [{ votes: [{ ballot: [0] }] }, 'votes[0]: field "votes.txn_id" is missing'],
  [
    { told: [{ txn_id: "t", state: "maybe" }] },
    'told[0]: field "told.state" must be commit or rollback',
  ],
  [{ next: [] }, 'field "next" must be an object'],
  [{ next: { state: { cluster_id: "c" } } }, 'field "next.state.epoch" is missing'],
  [
    { next: { state: { voters: [{ store_id: 1 }] } } },
    'voters[0]: field "store_id" must be a string',
  ],
])("%j is refused", async (body, detail) => {
  const refused = { status: 400, json: { error: "invalid_body", detail } };
  expect(await post("tc/vote", body)).toMatchObject(refused);
});

test("a peer's error keeps its leader and its retry time, and is requested once", async () => {
  let requested = 0;
  const details = { leaderEndpoint: "https://leader:9341", retryAfterMs: 2_000 };
  respond = () => {
    requested += 1;
    throw failure("node_passive", "not now", details);
  };
  const error = await peers.call(url, txnCalls.decide, {}, patient).catch((thrown) => thrown);
  expect(error).toMatchObject({ status: 503, code: "node_passive", detail: "not now", ...details });
  expect(requested).toBe(1);
  // As a server does that has forwarded a decision.
  respond = () => Promise.reject(error);
  expect(await post("txn/decide", {}, { "x-correlation-id": "the-clients" })).toMatchObject({
    status: 503,
    headers: { "retry-after": "2", "x-correlation-id": "the-clients" },
    json: { detail: "not now", leader_endpoint: details.leaderEndpoint },
  });
});

test("the calls between servers are no activity", async () => {
  respond = () => filled(islandCalls.standing.response);
  const sinceMs = performance.now();
  await post("tc/standing", {});
  expect(performance.now() - server.idleMs()).toBeLessThan(sinceMs);
  await post("txn/replay", {});
  expect(server.idleMs()).toBeLessThan(performance.now() - sinceMs);
});

test.each([true, false])("txnLocal %s travels in a header, and no wait is repeated", async (is) => {
  respond = () => Promise.reject(failure("txn_conflict", "it has begun otherwise"));
  const client: Lockd = new HttpLockd({ endpoints: url });
  const request = { key: "k", queue: "q", txnId: "t", txnLocal: is };
  const { queues } = client;
  for (const send of [client.acquire, queues.dequeue.bind(queues), queues.subscribe.bind(queues)]) {
    received = undefined;
    await expect(send(request)).rejects.toMatchObject({ code: "txn_conflict" });
    expect(received).toMatchObject({ txnLocal: is });
  }
  await client.close();
  for (const operation of [keyCalls.acquire, queueCalls.dequeue]) {
    const { body } = new OutgoingCall(operation, request, {}).asHttp("", undefined);
    expect(String(body)).toMatch(/^\{(?!.*txn_local).*"txn_id"/);
  }
});

test("the flags of a transaction are read from the body first, then from headers", async () => {
  respond = () => Promise.reject(failure("waiting", "nothing"));
  await post(
    "queue/dequeue",
    { txn_local: false },
    { "x-txn-local": "true", "x-txn-bound": "True" },
  );
  expect(received).toMatchObject({ txnLocal: false, txnBound: true });
  await post("acquire", { txn_local: true });
  expect(received).toMatchObject({ txnLocal: true });
  const { json } = await post("acquire", {}, { "x-txn-local": "perhaps" });
  expect(json.detail).toBe("the header X-Txn-Local must be true or false");
});
