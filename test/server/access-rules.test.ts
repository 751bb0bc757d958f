/** No request reaches the engine, or gets a response, before its access rule has been checked. */

import { AssertionError } from "node:assert";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { allNamespaces, anyNamespace, type Permission } from "../../src/api/access.ts";
import { failure } from "../../src/api/errors.ts";
import type { ServedLockd } from "../../src/api/lockd.ts";
import { noCluster } from "../../src/features/islands/engine/consensus/no-island.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { Exchange } from "../../src/server/http/exchange.ts";
import { Router } from "../../src/server/router.ts";
import { everyRoute, featureRoutes } from "../support/routes.ts";
import { rules } from "./access-table.ts";
import { type Call, call } from "./raw-http.ts";

const requested: string[] = [];

/** Rejects everybody. There is no engine, so any use of it would throw. */
const router = new Router({
  version: "1.2.3",
  featureRoutes,
  lockd: undefined as unknown as ServedLockd,
  clock: new SystemClock(),
  random: systemRandom(),
  telemetry: silentTelemetry,
  callerOf: () => ({
    identity: "somebody",
    require: (needed) => {
      requested.push(needed.map(said).join(", ") || "nothing");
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
  if (namespace === anyNamespace) return `${access} somewhere`;
  return `${access} in ${namespace === allNamespaces ? "all" : namespace}`;
}

test.each(rules)("%s needs %s", async (route, needs, { search = "", ...asking } = {}) => {
  const [method, path] = route.split(" ") as [NonNullable<Call["method"]>, string];
  requested.length = 0;
  const body = method === "POST" ? { body: "{}" } : {};
  const target = `${url}${path}?key=k&namespace=n${search}`;
  const reply = await call(target, { method, ...body, ...asking });
  expect(reply.json).toMatchObject({ error: "throttled" });
  expect(requested).toEqual([needs]);
});

test("no route is without a rule in this list", () => {
  const known = new Set(rules.map(([route]) => route));
  const missing = everyRoute.filter(
    ({ operation: { path, method = "POST", methods = [method] } }) =>
      [...methods, "GET"].every((one) => !known.has(`${one} ${path}`)),
  );
  expect(missing).toEqual([]);
});

test("responding without checking the access rule is a bug, and nothing is sent", async () => {
  const thrown: unknown[] = [];
  server.removeAllListeners("request");
  server.on("request", (request, response) => {
    const exchange = new Exchange({
      request,
      response,
      correlationId: "c",
      search: "",
      server: {
        version: "1.2.3",
        draining: false,
        announcesDrain: false,
        cluster: noCluster,
        lockd: undefined as unknown as ServedLockd,
        callerOf: () => undefined,
        endOfTurn: async () => {},
      },
    });
    for (const reply of [
      () => exchange.json(200, '{"secret":1}', []),
      () => exchange.send(200, Buffer.from("secret"), []),
      () => exchange.send(200, "secret", []),
      () => exchange.empty(204),
      () => response.writeHead(200, exchange.head([], undefined)),
    ]) {
      try {
        reply();
      } catch (error) {
        thrown.push(error);
      }
    }
    exchange.json(500, "{}", []);
  });
  expect((await call(url)).status).toBe(500);
  expect(thrown).toEqual(Array(5).fill(expect.any(AssertionError)));
});
