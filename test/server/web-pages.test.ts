/** What browsers send for web pages, links and preflights. */
import { once } from "node:events";
import { hostname } from "node:os";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { queueCalls } from "../../src/api/operations/queues.ts";
import { type RealServer, startRealServer } from "../support/real-server.ts";
import { routes } from "../support/routes.ts";
import { RawConnection } from "./raw-http.ts";

let server: RealServer;

beforeAll(async () => {
  server = await startRealServer({});
});

afterAll(() => server.stop());

interface Asked {
  readonly method?: string;
  readonly version?: "1.0" | "1.1";
  readonly headers: Readonly<Record<string, string>>;
}

/** Status line, headers and body of the response; none of these requests has a body. */
async function ask(path: string, { method = "POST", version = "1.1", headers }: Asked) {
  const raw = new RawConnection(server.url);
  const all = { Host: new URL(server.url).host, "Content-Length": "0", ...headers };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
  raw.say(`${method} ${path} HTTP/${version}\r\n${lines.join("")}\r\n`);
  const response = await raw.until(/\r\n\r\n/);
  raw.socket.destroy();
  return response;
}

const paths = [...routes.keys()];

test.each(paths)("no page of another site reaches %s", async (path) => {
  const foreign: readonly Asked[] = [
    { headers: { "Sec-Fetch-Site": "cross-site" } },
    { headers: { "Sec-Fetch-Site": "cross-site" }, method: "GET" },
    { headers: { "Sec-Fetch-Site": "cross-site" }, version: "1.0" },
    { headers: { "Sec-Fetch-Site": "same-site", Origin: "http://127.0.0.1:3000" } },
    { headers: { Origin: "https://shop.example" } },
    { headers: { Origin: "null" } },
    { headers: { Origin: "http://shop.example:9341", Host: "shop.example:9341" } },
    { headers: { "Sec-Fetch-Site": "same-origin", Host: "shop.example" } },
    { headers: { "Sec-Fetch-Site": "same-origin", Host: "shop.example.:9341" } },
    { headers: { "User-Agent": "Mozilla/5.0 (X11)", Host: "shop.example:9341" }, method: "GET" },
    { headers: { "User-Agent": "page", Host: "shop.example:9341" }, method: "GET" },
    { headers: { Host: "shop.example", "X-Forwarded-Host": "localhost" } },
  ];
  for (const requested of foreign) {
    const response = await ask(path, requested);
    expect(response).toMatch(/^HTTP\/1\.1 403 /);
    expect(response).not.toMatch(/access-control/i);
  }
});

const stats = "/v1/queue/stats?queue=q";

test.each<readonly [string, Asked]>([
  ["a proxy that speaks HTTP/1.0", { headers: { Host: "locks.example" }, version: "1.0" }],
  ["a client that uses the machine's name", { headers: { Host: `${hostname()}:9341` } }],
  ["an old browser", { headers: { "User-Agent": "Mozilla/5.0 (X11)" }, method: "GET" }],
  ["an address typed into a browser", { headers: { "Sec-Fetch-Site": "none" }, method: "GET" }],
  ["a name for this machine", { headers: { "Sec-Fetch-Site": "none", Host: "localhost.:9341" } }],
  ["its address", { headers: { "Sec-Fetch-Site": "none", Host: "[::ffff:127.0.0.1]:9341" } }],
  ["a page of this very server", { headers: {} }],
  [
    "a page behind nginx with TLS",
    { headers: { "Sec-Fetch-Site": "same-origin", Origin: "https://locks.example" } },
  ],
  [
    "a page behind nginx with a named upstream",
    { headers: { "Sec-Fetch-Site": "same-origin", Origin: "https://a.example", Host: "lockd" } },
  ],
  [
    "a page behind nginx without TLS",
    { headers: { Origin: "http://locks.example" }, version: "1.0" },
  ],
])("%s is served", async (name, requested) => {
  const own = name.startsWith("a page of this") ? { Origin: server.url } : {};
  const response = await ask(stats, { ...requested, headers: { ...requested.headers, ...own } });
  expect(response).toMatch(/^HTTP\/1\.1 200 /);
});

test("HEAD of a response that streams gets its head", async () => {
  const response = await ask("/v1/query?return=documents&engine=scan", {
    method: "HEAD",
    headers: {},
  });
  expect(response).toMatch(/^HTTP\/1\.1 200 .*x-ndjson/s);
});

const changing = Object.values(queueCalls).filter(({ changes }) => changes);

test.each(changing.map(({ path }) => path))("%s wants a POST", async (path) => {
  for (const method of ["GET", "HEAD", "OPTIONS"]) {
    const response = await ask(`${path}?queue=q&owner=web`, { method, headers: {} });
    expect(response).toMatch(/^HTTP\/1\.1 405 /);
    expect(response).toMatch(/\r\nAllow: POST\r\n/);
  }
  for (const method of ["PUT", "PATCH"]) {
    const response = await ask(path, { method, headers: {} });
    expect(response).not.toMatch(/^HTTP\/1\.1 405 /);
  }
});

test("HEAD and OPTIONS reach nothing that can change something", async () => {
  for (const [path, endpoint] of routes) {
    if (!endpoint.changes("POST")) continue;
    for (const method of ["HEAD", "OPTIONS"]) {
      expect(await ask(path, { method, headers: {} }), path).toMatch(/^HTTP\/1\.1 405 /);
    }
  }
});

test.each<readonly [Readonly<Record<string, string>>, number]>([
  [{}, 403],
  [{ "Content-Type": "text/plain;charset=UTF-8" }, 403],
  [{ "Content-Type": "multipart/form-data; boundary=b" }, 403],
  [{ "Content-Type": "application/json;a=,text/plain" }, 403],
  [{ "X-Forwarded-Host": "locks.example" }, 403],
  [{ "X-Forwarded-Host": "page.example" }, 400],
  [{ "Content-Type": "application/json" }, 400],
  [{ "X-Fencing-Token": "1" }, 400],
])("behind nginx without TLS, a page's POST with %o gets %i", async (more, status) => {
  const headers = { Origin: "http://page.example", ...more };
  expect(await ask("/v1/acquire", { version: "1.0", headers })).toContain(` ${status} `);
});

test("a stored page is served in a sandbox, and no cache may keep a response", async () => {
  const { lockd } = server;
  const lease = await lockd.acquire({ key: "site", owner: "w", ttlSeconds: 600 });
  const stored = { ...lease, name: "a", contentType: "text/html" };
  await lockd.attachments.attach(stored, Buffer.from("<script></script>"));
  await lockd.update({ ...lease, release: "commit" }, Buffer.from("{}"));
  const get = (path: string) => ask(path, { method: "GET", headers: {} });
  const attachment = await get("/v1/attachment?key=site&name=a&public=1");
  expect(attachment).toMatch(/text\/html.*Content-Security-Policy: sandbox\r.*nosniff.*no-store/s);
  for (const path of ["/v1/get?key=site&public=1", "/v1/get?key=none&public=1", "/nothing"]) {
    expect(await get(path)).toContain("\r\nCache-Control: no-store\r\n");
  }
});

test("a response of HTTP/1.0 that breaks off resets its connection", async () => {
  const fails = Promise.withResolvers<never>();
  vi.spyOn(server.lockd.backups, "save").mockResolvedValueOnce({
    async *[Symbol.asyncIterator]() {
      yield Buffer.from("begun");
      await fails.promise;
    },
    close: async () => {},
  });
  const raw = new RawConnection(server.url);
  raw.say("GET /v1/x/backup HTTP/1.0\r\n\r\n");
  await raw.until(/begun/);
  fails.reject(new Error("the disk is gone"));
  await expect(once(raw.socket, "end")).rejects.toMatchObject({ code: "ECONNRESET" });
});
