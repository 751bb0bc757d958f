/** A client asks for a server's version before its first call, and refuses an old one. */
import { once } from "node:events";
import {
  createServer,
  request as forward,
  type IncomingMessage,
  type ServerResponse,
} from "node:http";
import { type AddressInfo, connect } from "node:net";
import type { Duplex } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { LockdProtocolError } from "../../../../src/api/errors.ts";
import { versionPath } from "../../../../src/api/versions.ts";
import { packetBodyBytesMax } from "../../../../src/api/websocket/protocol.ts";
import type { HttpLockdOptions } from "../../../../src/client/transports/http/http-options.ts";
import { SystemClock } from "../../../../src/platform/clock.ts";
import type { Monotonic } from "../../../../src/ports/clock.ts";
import { startRealServer } from "../../../support/real-server.ts";
import { cut, failed, hang, ok } from "../../../support/scripted-server.ts";
import { until } from "../../../support/until.ts";
import { failureOf, httpLockdAt, lease, leaseResponse, serve } from "./http-fixture.ts";

const request = { key: "orders/1", owner: "w1", ttlSeconds: 30, blockSeconds: -1 };
const tooLargeForPacket = Buffer.from(JSON.stringify("x".repeat(packetBodyBytesMax)));
const granting = () => ok(leaseResponse);

type Reply = readonly [status: number, body: string, headers?: Record<string, string>];

const fromLockd = { "x-correlation-id": "c" };
const unknownToLockd: Reply = [404, '{"error":"not_found","detail":"no such path"}', fromLockd];
const unknownToGo: Reply = [404, "404 page not found\n"];
const health = (version?: string): Reply => [200, JSON.stringify({ version }), fromLockd];
const own = "/readyz?verbose=1";
const ofOwner = "/readyz?verbose=1&serving=1";

/** Grants every acquire, and has these replies for other targets. */
async function serverWith(replies: Record<string, Reply>) {
  const targets: string[] = [];
  const server = createServer(({ url = "" }: IncomingMessage, response: ServerResponse) => {
    targets.push(url);
    const [status, body, headers] = replies[url] ?? [200, JSON.stringify(leaseResponse)];
    response.writeHead(status, headers).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, targets };
}

const release = (version: string) => ({ [versionPath]: unknownToLockd, [own]: health(version) });

async function realServer(version: string, port = 0) {
  const listeners = [{ proto: "tcp", host: "127.0.0.1", port } as const];
  const paths: string[] = [];
  const observer = {
    request: ({ path }: { path: string }, run: () => Promise<void>) => {
      paths.push(path);
      return run();
    },
    operation: (_observed: unknown, run: () => Promise<void>) => run(),
  };
  const real = await startRealServer({ serverOptions: { version, listeners, observer } });
  let stopping: Promise<void> | undefined;
  const stop = () => (stopping ??= real.stop());
  onTestFinished(stop);
  return { ...real, stop, paths };
}

/** A proxy that keeps its clients' HTTP connections while the server behind it restarts. */
async function proxyTo(port: number) {
  let tunnel: Duplex | undefined;
  const proxy = createServer({ keepAliveTimeout: 60_000 }, (incoming, response) => {
    const { method, url: path, headers } = incoming;
    const target = { host: "127.0.0.1", port, method, path, headers, agent: false };
    const upstream = forward(target, (reply) => {
      const kept = { ...reply.headers, connection: "keep-alive" };
      reply.pipe(response.writeHead(reply.statusCode ?? 502, kept));
    });
    incoming.pipe(upstream.on("error", () => response.writeHead(502).end()));
  });
  proxy.on("upgrade", ({ url, headers }, socket) => {
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    const upstream = connect(port, "127.0.0.1").on("error", () => socket.end());
    upstream.write(`GET ${url} HTTP/1.1\r\n${lines.join("")}\r\n`);
    tunnel = socket.on("error", () => {}).on("close", () => upstream.destroy());
    socket.pipe(upstream).pipe(socket);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void proxy.close().closeAllConnections());
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const cutWebSocket = () => tunnel && once(tunnel.end(), "close");
  return { url, cutWebSocket };
}

describe.for(["undici", "node"] as const)("with %s", (httpLibrary) => {
  const at = (endpoints: string | string[], options: Partial<HttpLockdOptions> = {}) =>
    httpLockdAt(endpoints, { httpLibrary, ...options });

  test.for<[string, Record<string, Reply>, string]>([
    ["the last release", release("0.8.0"), "is lockd 0.8.0"],
    ["a version just below", { [versionPath]: health("0.8.99") }, "is lockd 0.8.99"],
    ["a release that tells no version", { ...release(""), [own]: health() }, "tells no version"],
    ["a Go server", { [versionPath]: unknownToGo, [own]: [200, ""] }, "the Go implementation"],
    [
      "a standby that forwards to an old owner",
      { ...release("0.9.0"), [ofOwner]: health("0.8.0") },
      "forwards to lockd 0.8.0",
    ],
    [
      "an old server behind a proxy with a health check of its own",
      { [versionPath]: unknownToLockd, [own]: [200, "ok"] },
      "tells no version",
    ],
  ])("%s is refused before it gets the call", async ([, replies, found]) => {
    const { url, targets } = await serverWith(replies);
    const error = await failureOf(at(url).acquire({ ...request, blockSeconds: 0 }));
    expect(error).toMatchObject({ code: "server_too_old", outcomeUnknown: false, endpoint: url });
    expect(String(error)).toContain(found);
    expect(String(error)).toContain("needs a server of 0.9.0 or later");
    expect(targets.filter((target) => !(target in replies))).toEqual([]);
    expect(targets.filter((target) => target === versionPath)).toHaveLength(1);
  });

  test.for(["0.9.0", "0.10.0", "1.0.0"])("a server of %s is asked once", async (version) => {
    const { url, targets } = await serverWith({ [versionPath]: health(version) });
    const lockd = at(url);
    await Promise.all(Array.from({ length: 20 }, () => lockd.acquire(request)));
    await lockd.acquire(request);
    expect(targets).toEqual([versionPath, ...Array(21).fill("/v1/acquire")]);
  });

  test.for<[string, Record<string, Reply>, string]>([
    ["a proxy without a server", { [versionPath]: [502, "Bad Gateway"] }, "http_502"],
    ["a proxy that wants a login", { [versionPath]: [401, ""] }, "http_401"],
    ["a web server", { [versionPath]: [404, "<h1>Not Found</h1>"], [own]: [200, ""] }, "http_404"],
    ["a gateway's JSON", { [versionPath]: [404, '{"error":"not_found"}'] }, "not_found"],
    [
      "a proxy in Go without a route",
      { [versionPath]: unknownToGo, [own]: unknownToGo },
      "http_404",
    ],
    ["a proxy's empty success", { [versionPath]: [200, ""] }, "protocol"],
    ["a version that is none", { [versionPath]: health("\x1b[2J") }, "protocol"],
    [
      "a server that is starting",
      { [versionPath]: [503, '{"error":"node_passive"}'] },
      "node_passive",
    ],
    ["a failing server", { [versionPath]: [500, '{"error":"internal_error"}'] }, "internal_error"],
  ])("%s is not called old, and gets no call", async ([, replies, code]) => {
    const { url, targets } = await serverWith(replies);
    const error = await failureOf(at(url, { failureRetries: 0 }).acquire(request));
    expect(error).toMatchObject({ code, outcomeUnknown: false });
    expect(error instanceof LockdProtocolError).toBe(code === "protocol");
    expect(targets).not.toContain("/v1/acquire");
  });

  test("a command that retries the question reports no doubt about its call", async () => {
    const { url, targets } = await serverWith({ [versionPath]: [502, "Bad Gateway"] });
    const lockd = at(url, { failureRetries: 1, commandRetries: { isAsked: true } });
    const error = await failureOf(lockd.queues.enqueue({ queue: "q" }, Buffer.from("m")));
    expect(error).toMatchObject({ code: "http_502", outcomeUnknown: false });
    expect(targets).toEqual([versionPath, versionPath]);
  });

  test("a refusal is not remembered, so the client goes on after the upgrade", async () => {
    const server = await serve(granting);
    const lockd = at(server.url);
    server.version = ok({ version: "0.8.0" });
    await expect(lockd.acquire(request)).rejects.toMatchObject({ code: "server_too_old" });
    server.version = ok({ version: "0.9.0" });
    await expect(lockd.acquire(request)).resolves.toMatchObject({ fencingToken: 7 });
  });

  test("a call goes past an old endpoint to a new one", async () => {
    const [old, current] = await Promise.all([serverWith(release("0.8.0")), serve(granting)]);
    const lockd = at([old.url, current.url]);
    await lockd.acquire(request);
    await lockd.acquire(request);
    expect(old.targets.filter((target) => target.startsWith("/v1/"))).toEqual([versionPath]);
    expect(current.requests).toHaveLength(2);
  });

  test.for([0, 1])("an old owner at %i beside a new standby is refused at once", async (place) => {
    const [old, standby] = await Promise.all([serverWith(release("0.8.0")), serve(granting)]);
    standby.version = failed(503, "node_passive");
    const lockd = at([standby.url].toSpliced(place, 0, old.url));
    const error = await failureOf(lockd.describe(request));
    expect(error).toMatchObject({ code: "server_too_old", endpoint: old.url });
    expect([standby.versionChecks, standby.requests.length]).toEqual([1, 0]);
  });

  test("a passive standby gets the calls that it serves itself", async () => {
    const standby = await serve(() => ok({ endpoints: [] }));
    standby.version = failed(503, "node_passive");
    await at(standby.url).cluster.members({});
    expect(standby.requests).toHaveLength(1);
  });

  test("a call whose response was lost keeps its unknown outcome at an old server", async () => {
    const server = await serve(() => {
      server.version = ok({ version: "0.8.0" });
      return cut;
    });
    const error = await failureOf(at(server.url).update(lease, Buffer.from("{}")));
    expect(error).toMatchObject({ code: "server_too_old", outcomeUnknown: true });
    expect(server.requests).toHaveLength(1);
  });

  test("each call waits for the version within its own limits", async () => {
    const server = await serve(granting);
    server.version = hang;
    const lockd = at(server.url, { failureRetries: 0 });
    const abort = new AbortController();
    const aborted = failureOf(lockd.acquire(request, { signal: abort.signal }));
    await until(() => server.versionChecks === 1);
    const timedOut = failureOf(lockd.acquire(request, { timeoutMs: 50 }));
    expect(await timedOut).toMatchObject({ code: "timeout", outcomeUnknown: false });
    // The first question is still open, but may be on a dead connection.
    server.version = ok({ version: "0.9.0" });
    await lockd.acquire(request);
    abort.abort(new Error("enough"));
    expect(await aborted).toMatchObject({ message: "enough" });
    expect([server.versionChecks, server.requests.length]).toEqual([2, 1]);
  });

  test("a call whose question was cut off is known not to have run", async () => {
    const server = await serve(granting);
    server.version = cut;
    const lockd = at(server.url, { failureRetries: 0 });
    const error = await failureOf(lockd.update(lease, Buffer.from("{}")));
    expect(error).toMatchObject({ outcomeUnknown: false });
    expect(server.requests).toEqual([]);
  });

  test("the time of the question counts towards the call's timeout", async () => {
    const server = await serve(() => hang);
    const timeoutMs = 3_600_000;
    /** Jumps to just before the deadline when the server gets the question. */
    class JumpingClock extends SystemClock {
      override monotonicMs(): Monotonic {
        return (super.monotonicMs() +
          (server.versionChecks > 0 ? timeoutMs - 200 : 0)) as Monotonic;
      }
    }
    const lockd = at(server.url, { clock: new JumpingClock(), failureRetries: 0 });
    await expect(lockd.describe(request, { timeoutMs })).rejects.toMatchObject({ code: "timeout" });
  });

  test("a waiting acquire leaves an endpoint that is silent on the question", async () => {
    const [frozen, healthy] = await Promise.all([serve(granting), serve(granting)]);
    frozen.version = hang;
    const lockd = at([frozen.url, healthy.url], { httpTimeoutMs: 200 });
    await lockd.acquire({ ...request, blockSeconds: 3_600 });
    expect([frozen.requests.length, healthy.requests.length]).toEqual([0, 1]);
  });

  test.for(["breaks", "closes"])("a downgrade is noticed when a WebSocket %s", async (how) => {
    const current = await realServer("0.9.0");
    const port = Number(new URL(current.url).port);
    const proxy = await proxyTo(port);
    const lockd = at(proxy.url, { wire: "first" });
    const held = await lockd.acquire(request);
    await lockd.update(held, tooLargeForPacket);
    expect(current.paths).toContain(versionPath);
    if (how === "breaks") await proxy.cutWebSocket();
    await current.stop();
    // The client reads the end of its connections in the next turns of the event loop.
    await setTimeout(50);
    const old = await realServer("0.8.0", port);
    await expect(lockd.acquire(request)).rejects.toMatchObject({ code: "server_too_old" });
    expect(await old.lockd.status(request)).toMatchObject({ held: false });
  });

  test("a call that begins just before close() is still made", async () => {
    const server = await serve(granting);
    const lockd = at(server.url, { closeTimeoutMs: 30_000 });
    await Promise.all([lockd.describe(request).catch(() => {}), lockd.close()]);
    expect(server.requests).toHaveLength(1);
  });

  test.for(["never", "first"] as const)("a downgrade is noticed with wire %s", async (wire) => {
    const current = await realServer("0.9.0");
    const lockd = at(current.url, { wire });
    await lockd.update(await lockd.acquire(request), tooLargeForPacket);
    await current.stop();
    const old = await realServer("0.8.0", Number(new URL(current.url).port));
    // The client reads the end of its connections in the next turns of the event loop.
    await setTimeout(20);
    await expect(lockd.acquire(request)).rejects.toMatchObject({ code: "server_too_old" });
    expect(await old.lockd.status(request)).toMatchObject({ held: false });
  });
});

test("a WebSocket needs no question", async () => {
  const { url, paths } = await realServer("0.9.0");
  await httpLockdAt(url, { wire: "first" }).acquire(request);
  expect(paths).toEqual(["/v1/acquire"]);
});

test("the WebSocket of an old server gets no call", async () => {
  const old = await realServer("0.8.0");
  const error = await failureOf(httpLockdAt(old.url, { wire: "first" }).acquire(request));
  expect(error).toMatchObject({ code: "server_too_old" });
  expect(old.paths).toEqual([versionPath]);
});

test("servers call each other, and ask for their health, whatever their versions", async () => {
  const { url, targets } = await serverWith(release("0.8.0"));
  expect(await httpLockdAt(url).haStatus()).toMatchObject({ version: "0.8.0" });
  await httpLockdAt(url, { acceptsAnyVersion: true }).acquire(request);
  expect(targets).toEqual([own, "/v1/acquire"]);
});
