/** No request reaches the engine, or is answered, before its access rule has been checked. */
import { AssertionError } from "node:assert";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { failure } from "../../src/api/errors.ts";
import type { ServedLockd } from "../../src/api/lockd.ts";
import { everywhere, type Permission, somewhere } from "../../src/api/operations/operation.ts";
import { silentTelemetry } from "../../src/engine/ports/telemetry.ts";
import { systemRandom } from "../../src/host/random.ts";
import { Exchange } from "../../src/server/exchange.ts";
import { everyRoute, Router } from "../../src/server/router.ts";
import { type Call, call } from "./raw-http.ts";

const asked: string[] = [];

/** Rejects everybody. There is no engine, so any use of it would throw. */
const router = new Router({
  lockd: undefined as unknown as ServedLockd,
  random: systemRandom(),
  telemetry: silentTelemetry,
  callerOf: () => ({
    identity: "somebody",
    require: (needed) => {
      asked.push(needed.map(said).join(", ") || "nothing");
      throw failure("throttled", "kept out");
    },
  }),
  onBug: (error) => {
    throw error;
  },
});

const server = createServer((request, response) => void router.handle(request, response));
let url = "";

beforeAll(async () => {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});

afterAll(() => {
  server.closeAllConnections();
  server.close();
});

function said(permission: Permission): string {
  if ("role" in permission) return permission.role;
  const { access, namespace } = permission;
  if (namespace === somewhere) return `${access} somewhere`;
  return `${access} in ${namespace === everywhere ? "all" : namespace}`;
}

const lease = { "x-lease-id": "l", "x-fencing-token": "1" };
const participants = JSON.stringify({ participants: [{ namespace: "a" }, { namespace: "b" }] });
const form = {
  headers: { "content-type": "multipart/related; boundary=b" },
  body:
    '--b\r\nContent-Disposition: form-data; name="meta"\r\n\r\n{}\r\n' +
    '--b\r\nContent-Disposition: form-data; name="payload"\r\n\r\nx\r\n--b--\r\n',
};

/** The permissions that each call needs, for each request variant that matters. */
const rules: readonly [route: string, needs: string, asking?: Call & { search?: string }][] = [
  ["POST /v1/acquire", "any in n"],
  ["POST /v1/keepalive", "any in n", { headers: lease }],
  ["POST /v1/release", "any in n", { headers: lease }],
  ["GET /v1/get", "any in n"],
  ["GET /v1/get", "read in n", { search: "&public=1" }],
  ["GET /v1/get", "any in n", { search: "&public=1", headers: lease }],
  ["POST /v1/update", "write in n"],
  ["POST /v1/mutate", "write in n"],
  ["POST /v1/remove", "write in n"],
  ["POST /v1/metadata", "write in n"],
  ["GET /v1/describe", "read in n"],
  ["GET /v1/x/status", "read in n"],
  ["GET /v1/attachments", "any in n", { headers: lease }],
  ["GET /v1/attachments", "read in n", { search: "&public=1" }],
  ["POST /v1/attachments", "write in n"],
  ["DELETE /v1/attachments", "write in n"],
  ["GET /v1/attachment", "read in n", { search: "&public=1" }],
  ["DELETE /v1/attachment", "write in n"],
  ["POST /v1/queue/enqueue", "write in n", form],
  ["POST /v1/queue/dequeue", "read in n"],
  ["POST /v1/queue/dequeueWithState", "read in n"],
  ["POST /v1/queue/subscribe", "read in n"],
  ["POST /v1/queue/subscribeWithState", "read in n"],
  ["POST /v1/queue/watch", "read in n"],
  ["POST /v1/queue/ack", "read in n"],
  ["POST /v1/queue/nack", "read in n"],
  ["POST /v1/queue/extend", "read in n"],
  ["POST /v1/queue/stats", "read in n"],
  ["POST /v1/x/queue/list", "read in n"],
  ["POST /v1/x/queue/dlq/list", "read in n"],
  ["POST /v1/x/queue/dlq/show", "read in n"],
  ["POST /v1/x/queue/dlq/redrive", "write in n"],
  ["POST /v1/x/queue/dlq/purge", "read and write in n"],
  ["POST /v1/query", "read in n"],
  ["POST /v1/index/flush", "read and write in n"],
  ["GET /v1/namespace", "read and write in n"],
  ["POST /v1/namespace", "read and write in n"],
  ["GET /v1/x/overview", "read in all"],
  ["GET /v1/x/overview", "read in a, read in b", { search: "&namespaces=a,b" }],
  ["GET /v1/x/names", "read in n", { search: "&kind=key" }],
  ["GET /v1/x/names", "read in all", { search: "&kind=namespace" }],
  ["GET /v1/x/names", "read in all", { search: "&kind=txn" }],
  ["GET /v1/x/events", "read in n"],
  ["POST /v1/txn/decide", "read and write somewhere"],
  ["POST /v1/txn/decide", "coordinator, read and write somewhere", { body: '{"tc_term":3}' }],
  ["POST /v1/txn/decide", "read and write in a, read and write in b", { body: participants }],
  ["POST /v1/txn/commit", "coordinator, read and write in all"],
  ["POST /v1/txn/rollback", "coordinator, read and write in all"],
  ["POST /v1/txn/replay", "read and write somewhere"],
  ["GET /v1/x/txn/list", "read in all"],
  ["GET /v1/x/txn/explain", "read in all"],
  ["GET /v1/x/backup", "read in all"],
  ["GET /v1/x/backup", "read in a, read in b", { search: "&namespaces=a,b" }],
  ["POST /v1/x/restore", "write in all"],
  ["GET /healthz", "nothing"],
  ["GET /readyz", "nothing"],
];

test.each(rules)("%s needs %s", async (route, needs, { search = "", ...asking } = {}) => {
  const [method, path] = route.split(" ") as [NonNullable<Call["method"]>, string];
  asked.length = 0;
  const body = method === "POST" ? { body: "{}" } : {};
  const target = `${url}${path}?key=k&namespace=n${search}`;
  const answer = await call(target, { method, ...body, ...asking });
  expect(answer.json).toMatchObject({ error: "throttled" });
  expect(asked).toEqual([needs]);
});

test("no route is without a rule in this list", () => {
  const known = new Set(rules.map(([route]) => route));
  const missing = everyRoute.filter(
    ({ operation: { path, method = "POST", methods = [method] } }) =>
      [...methods, "GET"].every((one) => !known.has(`${one} ${path}`)),
  );
  expect(missing).toEqual([]);
});

test("answering without checking the access rule is a bug, and nothing is sent", async () => {
  const thrown: unknown[] = [];
  server.removeAllListeners("request");
  server.on("request", (request, response) => {
    const exchange = new Exchange({
      ...{ request, response, correlationId: "c", search: "" },
      server: {
        draining: false,
        lockd: undefined as unknown as ServedLockd,
        callerOf: () => undefined,
      },
    });
    for (const answer of [
      () => exchange.json(200, '{"secret":1}', []),
      () => exchange.send(200, Buffer.from("secret"), []),
      () => exchange.send(200, "secret", []),
      () => exchange.empty(204),
      () => response.writeHead(200, exchange.head([], undefined)),
    ]) {
      try {
        answer();
      } catch (error) {
        thrown.push(error);
      }
    }
    exchange.json(500, "{}", []);
  });
  expect((await call(url)).status).toBe(500);
  expect(thrown).toEqual(Array(5).fill(expect.any(AssertionError)));
});
