/** The log lines that say who made an administrative call, and who was refused. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../src/api/errors.ts";
import type { Queues } from "../../src/api/queues.ts";
import { leaseToForce } from "../../src/cli/lease/release.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { openTelemetry } from "../../src/platform/telemetry.ts";
import { invitingIsland } from "../features/islands/server/enrolment/fixture.ts";
import { Fleet } from "../support/fleet.ts";
import { RawWebSocket } from "../support/raw-websocket.ts";
import { everyRoute } from "../support/routes.ts";
import { until } from "../support/until.ts";
import { call } from "./raw-http.ts";
import { ca, serverBundle, tlsFixture, user } from "./tls/tls-fixture.ts";
import { Http2Client, presenting, reachWith } from "./tls-clients.ts";

type Line = Readonly<Record<string, unknown>>;

const purge = "/v1/x/queue/purge";
const invoices = { namespace: "shop", queue: "invoices" };
const identityOf = ({ serial }: { readonly serial: string }) => expect.stringContaining(serial);
const audited = (lines: readonly Line[]): Line[] =>
  lines.filter(({ event }) => /^(admin\.call|call\.refused)/.test(String(event)));

function temporaryDirectory(): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-audit-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

test("a purge gives one line over each transport, and its dry run none", async () => {
  const { url, server, lines, http2 } = await tlsFixture();
  const agent = reachWith(url, user);
  onTestFinished(() => agent.destroy());
  const socket = await RawWebSocket.open(url, presenting(user) as object);
  for (const send of [
    (request: object) => call(url + purge, { body: JSON.stringify(request) }),
    (request: object) => http2().ask(purge, request),
    (request: object) => socket.call("queue.purge", request),
  ]) {
    await server.lockd.queues.enqueue(invoices, Buffer.from("x"));
    await send({ ...invoices, dry_run: true });
    await send(invoices);
  }
  const line = { level: "info", event: "admin.call", operation: "queue.purge", ...invoices };
  const who = { client_identity: identityOf(user), remote: "127.0.0.1" };
  const whole = { ...line, ...who, outcome: "ok", result_purged: 1 };
  expect(audited(lines)).toMatchObject([whole, whole, whole]);
});

test("a purge of outcomes has a line of its own, and its dry run none", async () => {
  const { lines, http2 } = await tlsFixture();
  await http2().ask("/v1/x/queue/outcomes/purge", { ...invoices, dry_run: true });
  await http2().ask("/v1/x/queue/outcomes/purge", invoices);
  const line = { event: "admin.call", operation: "queue.outcomes.purge", result_purged: 0 };
  expect(audited(lines)).toMatchObject([{ ...line, ...invoices }]);
});

test("a retry is logged with its count, and a cancel by key with the id it has found", async () => {
  const { server, lines, http2 } = await tlsFixture();
  const request = { ...invoices, unique: "k" };
  const { messageId } = await server.lockd.queues.enqueue(request, Buffer.from("x"));
  await http2().ask("/v1/x/queue/retry", { ...invoices, all: true });
  await http2().ask("/v1/x/queue/cancel", request);
  expect(audited(lines)).toMatchObject([
    { operation: "queue.retry", ...invoices, all: true, result_retried: 0 },
    { operation: "queue.cancel", ...request, result_message_id: messageId },
  ]);
});

test("the owner logs a forwarded call, under the identity of its caller", async (context) => {
  const bundle = path.join(temporaryDirectory(), "server.pem");
  writeFileSync(bundle, serverBundle.pem, { mode: 0o600 });
  const fleet = new Fleet(context);
  const owner = await fleet.start({ bundle, "default-namespace": "main" });
  const standby = await fleet.start({ bundle, ha: "concurrent" });
  const client = new Http2Client(standby.url, presenting(user));
  onTestFinished(() => client.session.destroy());
  // A standby that does not reach the owner within seconds refuses, and has then sent nothing.
  await until(async () => {
    const { json } = await client.ask("/v1/namespace", { keys: "exact" });
    return json.error !== "node_passive";
  });
  await client.ask("/v1/namespace", "", { ":method": "GET" });
  const line = { client_identity: identityOf(user), namespace: "main", keys: "exact" };
  expect([audited(owner.logs), audited(standby.logs)]).toMatchObject([[line], []]);
});

test.for(["never", "first"] as const)(
  "a forced release is logged, without its lease id: wire %s",
  async (wire) => {
    const directory = temporaryDirectory();
    const { server, lines } = await tlsFixture({ directory });
    const client = new HttpLockd({ endpoints: [server.server.endpoints[1] ?? ""], wire });
    onTestFinished(() => client.close());
    const acquire = () => client.acquire({ key: "k", owner: "w", ttlSeconds: 600 });
    await client.release({ ...(await acquire()), rollback: true });
    const { leaseId } = await acquire();
    const request = await leaseToForce(client, { yes: true, output: "json" } as never, "k", {});
    await client.release(request as never);
    const line = { operation: "release", client_identity: "anonymous", key: "k", outcome: "ok" };
    expect(audited(lines)).toMatchObject([line]);
    expect(JSON.stringify(audited(lines))).not.toContain(leaseId);
  },
);

test("a call that fails or loses its client is logged with what became of it", async () => {
  const { server, lines, logged, http2 } = await tlsFixture();
  await http2().ask("/v1/x/queue/cancel", { ...invoices, message_id: "none" });
  const queues: Queues = server.lockd.queues;
  const endings = {
    ok: () => ({ purged: 3, inFlight: 0, damaged: [], cursor: undefined }),
    store_full: () => Promise.reject(failure("store_full", "no room")),
    abandoned: (reason: unknown) => Promise.reject(reason),
  };
  for (const [outcome, end] of Object.entries(endings)) {
    const client = http2();
    vi.spyOn(queues, "purgeMessages").mockImplementationOnce(async (_request, own) => {
      const signal = own?.signal;
      client.session.destroy();
      await until(() => signal?.aborted === true);
      return await end(signal?.reason);
    });
    client.send(purge, invoices);
    await logged({ event: "admin.call", outcome, remote: "127.0.0.1", ...invoices });
  }
  expect(audited(lines)).toHaveLength(4);
  expect(audited(lines)[0]).toMatchObject({ message_id: "none", outcome: "message_not_found" });
});

test("payloads, attributes and passwords stay out of the log", async () => {
  const { lines, http2 } = await tlsFixture({ rules: { tcDisableAuth: true } });
  const schedule = { name: "s", queue: "q", cron: "0 3 * * *", payload: "hush" };
  await http2().ask("/v1/x/schedule/add", { ...schedule, attributes: { a: "hush" } });
  await http2().ask("/v1/tc/cluster/vote", { voters: [{ store: "postgres://u:hush@db/votes" }] });
  await http2().ask("/v1/x/schedule/add", '{"payload": hush');
  await http2().ask(purge, { queue: "q".repeat(4_000) });
  expect(audited(lines)).toMatchObject([
    { name: "s", cron: "0 3 * * *", result_outcome: "created" },
    { voters: '[{"store":"postgres://u:***@db/votes"}]' },
    { event: "call.refused", outcome: "invalid_body" },
    { queue: `${"q".repeat(1_024)}…` },
  ]);
  expect(JSON.stringify(audited(lines))).not.toContain("hush");
});

test("each client's refusals are bounded, and the rest is counted", async () => {
  const { server, lines, clock, http2 } = await tlsFixture();
  const noisy = await ca.client({ a: "r" });
  const quiet = await ca.client({ b: "r" });
  const client = http2(presenting(noisy));
  const flood = (count: number) =>
    Promise.all(Array.from({ length: count }, () => client.ask(purge, invoices)));
  await flood(25);
  await http2(presenting(quiet)).ask("/v1/acquire", { namespace: "a", key: "k", owner: "hush" });
  const refused = { level: "info", event: "call.refused", outcome: "namespace_forbidden" };
  const ten = Array(10).fill({ ...refused, client_identity: identityOf(noisy), ...invoices });
  const detail = expect.stringContaining('no access to namespace "a"');
  const other = { ...refused, client_identity: identityOf(quiet), key: "k", detail };
  const omitted = { event: "call.refused.omitted", client_identity: identityOf(noisy) };
  await clock.advance(60_000);
  expect(audited(lines.splice(0))).toMatchObject([...ten, other, { ...omitted, count: 15 }]);
  await flood(12);
  client.session.destroy();
  await server.server.stop();
  expect(audited(lines)).toMatchObject([...ten, { ...omitted, count: 2 }]);
});

test("an enrolment is logged with the name and the rights", async (context) => {
  const { eu, us, server } = await invitingIsland(context);
  await us.connect(await eu.invite("client", "pc", { claims: new Map([["ALL", "rw"]]) }));
  const line = { operation: "tc.enroll", result_name: "pc", result_rights: "ALL=rw" };
  expect(audited(server.logs)).toMatchObject([line]);
});

test("a name cannot pass for further fields on the console", () => {
  const written: string[] = [];
  const write = (line: string): void => void written.push(line);
  openTelemetry({ level: "info", mode: "console", write }).info("s", "e", { key: "k outcome=ok" });
  expect(written[0]).toMatch(/ key="k outcome=ok"\n$/);
});

test("the manual lists every administrative call", () => {
  const page = readFileSync("docs/reference/monitoring.md", "utf8");
  const marked = everyRoute.filter(({ operation }) => operation.administrative !== undefined);
  const missing = marked.filter(({ operation }) => !page.includes(`\`${operation.name}\``));
  expect(missing.map(({ operation }) => operation.name)).toEqual([]);
});
