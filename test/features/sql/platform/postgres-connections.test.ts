/** What the options of a URL do to a connection: TLS, ways of logging in, and lists of hosts. */
import { once } from "node:events";
import { chmodSync, copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import type { Pool } from "pg";
import { afterAll, expect, type TestContext, test } from "vitest";
import { poolOf } from "../../../../src/features/sql/cli/postgres.ts";
import { databaseFailure } from "../../../../src/features/sql/platform/failures.ts";
import { openPool } from "../../../../src/features/sql/platform/pool.ts";
import { openLockd } from "../../../../src/index.ts";
import {
  freshDatabase,
  PostgresServer,
  postgresPassword,
  sharedPostgres,
  type TestDatabase,
} from "../../../support/postgres.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { turnOnTls } from "../../../support/tls-postgres.ts";
import { until } from "../../../support/until.ts";

const files = mkdtempSync(path.join(tmpdir(), "lockd-urls-"));
afterAll(() => rmSync(files, { recursive: true }));

let secured: Promise<TestDatabase> | undefined;

/** Returns the port of the shared server, which has TLS from then on. */
async function tlsPort(context: TestContext): Promise<number> {
  const server = await sharedPostgres(context);
  secured ??= freshDatabase(context).then((db) => turnOnTls(server, db, files).then(() => db));
  await secured;
  return server.port;
}

/** `tls`, `plain`, or the text of the failure. */
function encryptionOf(pool: Pool): Promise<string> {
  return pool.query("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").then(
    ({ rows }) => (rows[0].ssl ? "tls" : "plain"),
    (error) => databaseFailure(error).message,
  );
}

/** Words in upper case are variables, and the others options. `~` is the folder of the files. */
function settings(port: number, words: string) {
  const pairs = words.replaceAll("~", files).split(" ");
  const variables = pairs.filter((pair) => /^[A-Z]/.test(pair)).map((pair) => pair.split("="));
  const query = pairs.filter((pair) => /^[a-z]/.test(pair)).join("&");
  const url = `postgres://app@127.0.0.1:${port}/app?${query}`;
  return {
    url,
    env: { HOME: files, PGPASSWORD: postgresPassword, ...Object.fromEntries(variables) },
  };
}

async function outcome(port: number, words: string): Promise<string> {
  const { url, env } = settings(port, words);
  const pool = await openPool(url, { env });
  return await encryptionOf(pool).finally(() => pool.end());
}

const untrusted = /^database_unusable: .*certificate.*sslrootcert/;
const revoked = /^database_unusable: .*certificate revoked/;
const noTls = /^database_unusable: .*not support SSL/;
const unbound = /^database_unusable: .*channel_binding=require/;
const otherMethod = /^database_unusable: .*require_auth=/;

test.for<readonly [string, "tls" | "plain" | RegExp]>([
  ["HOME=~/trusting sslmode=verify-full", "tls"],
  ["HOME=~/trusting sslmode=verify-full host=localhost", /unusable: .*does not match/],
  ["HOME=~/trusting sslmode=verify-ca host=localhost", "tls"],
  ["HOME=~/foreign sslmode=require", untrusted],
  ["HOME=~/foreign ssl=true user=trusted", untrusted],
  ["HOME=~/foreign", untrusted],
  ["HOME=~/foreign user=trusted", "plain"],
  ["sslrootcert=~/other.crt user=trusted", untrusted],
  ["sslrootcert=system user=trusted", untrusted],
  ["sslaccept=strict user=trusted", untrusted],
  ["sslaccept=strict sslrootcert=~/ca.crt", "tls"],
  ["PGSSLMODE=no-verify", "tls"],
  ["HOME=~/revoked sslmode=require", revoked],
  ["HOME=~/trusting sslmode=require PGSSLCRL=~/revoking.crl", revoked],
  ["HOME=~/trusting sslmode=require sslcrldir=~/revoking", revoked],
  ["HOME=~/revoked sslmode=require sslcrl=~/two.crl", "tls"],
  ["HOME=~/certified user=certified", "tls"],
  ["HOME=~/certified user=certified sslcertmode=disable", /unusable: .*client certificate/],
  ["sslmode=require PGSSLMINPROTOCOLVERSION=TLSv1.3", /unusable: .*ssl_min_protocol_version/],
  ["sslmode=require ssl_min_protocol_version=tlsv1.2", "tls"],
  ["user=plain", "plain"],
  ["user=plain sslmode=allow", "plain"],
  ["user=plain PGREQUIRESSL=1", /unusable: .*pg_hba/],
  ["user=plain PGREQUIRESSL=1 sslmode=prefer", "plain"],
  ["PGPASSWORD=wrong", /unusable: .*authentication failed/],
  ["sslmode=require channel_binding=require", "tls"],
  ["channel_binding=require user=plain", unbound],
  ["channel_binding=require user=clear", unbound],
  ["PGCHANNELBINDING=require user=trusted", unbound],
  ["require_auth=scram-sha-256", "tls"],
  ["require_auth=!scram-sha-256", otherMethod],
  ["require_auth=md5,none user=hashed", "tls"],
  ["require_auth=md5,none user=trusted", "tls"],
  ["require_auth=!password,!md5 user=hashed", otherMethod],
  ["require_auth=!password user=trusted", "tls"],
  ["PGREQUIREAUTH=scram-sha-256 user=clear", otherMethod],
  ["PGREQUIREAUTH=scram-sha-256 user=trusted", otherMethod],
  ["gssencmode=disable sslnegotiation=postgres keepalives=1 keepalives_idle=30", "tls"],
  ["target_session_attrs=read-write requirepeer=nobody", "tls"],
  ["target_session_attrs=read-write options=-cdefault_transaction_read_only%3Don", /read-only/],
])("with %s, a server with TLS gives %s", async ([words, expected], context) => {
  const found = await outcome(await tlsPort(context), words);
  if (typeof expected === "string") expect(found).toBe(expected);
  else expect(found).toMatch(expected);
});

test("a private key must be closed to others, and a certificate needs one", async (context) => {
  const port = await tlsPort(context);
  const cert = "sslcert=~/certified/.postgresql/postgresql.crt";
  copyFileSync(path.join(files, "certified/.postgresql/postgresql.key"), `${files}/open.key`);
  chmodSync(`${files}/open.key`, 0o644);
  await expect(outcome(port, `${cert} sslkey=~/open.key`)).rejects.toThrow("open to others");
  await expect(outcome(port, cert)).rejects.toThrow("needs an sslkey");
  await expect(outcome(port, "sslrootcert=~/ca.crt sslcrldir=~")).rejects.toThrow("sslcrldir");
});

test("a pool takes a renewed revocation list for its next connection", async (context) => {
  const { url, env } = settings(await tlsPort(context), "sslrootcert=~/ca.crt sslcrl=~/own.crl");
  copyFileSync(`${files}/two.crl`, `${files}/own.crl`);
  const pool = await openPool(url, { env, maxUses: 1 });
  expect(await encryptionOf(pool)).toBe("tls");
  copyFileSync(`${files}/revoking.crl`, `${files}/own.crl`);
  expect(await encryptionOf(pool)).toMatch(revoked);
});

test("one connection in plain text does not decide for the next", async (context) => {
  const proxy = await TcpProxy.before(`http://127.0.0.1:${await tlsPort(context)}`);
  context.onTestFinished(() => proxy.close());
  proxy.decide = (_direction, chunk, client) => {
    if (!isTlsRequest(chunk) || proxy.faults > 0) return undefined;
    client.write("N");
    return "stall";
  };
  const { url, env } = settings(Number(new URL(proxy.url).port), "user=trusted");
  const pool = await openPool(url, { env, maxUses: 1 });
  expect([await encryptionOf(pool), await encryptionOf(pool)]).toEqual(["plain", "tls"]);
});

function isTlsRequest(chunk: Buffer): boolean {
  return chunk.length === 8 && chunk.readInt32BE(4) === 80877103;
}

function authentication(code: number, text = ""): Buffer {
  const message = Buffer.from(`R12345678${text}`);
  message.writeInt32BE(message.length - 1, 1);
  message.writeInt32BE(code, 5);
  return message;
}

const asksForPassword = authentication(3);
const asksForScram = authentication(10, "SCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0");
const admits = Buffer.concat([authentication(0), Buffer.from("Z\0\0\0\x05I")]);

/** Connects to a server without TLS that answers each message with the next of `answers`. */
async function scripted(words: string, answers: readonly Buffer[]) {
  const received: Buffer[] = [];
  const server = createServer((socket) => {
    const left = [...answers];
    socket.on("error", () => {});
    socket.on("data", (chunk: Buffer) => {
      received.push(chunk);
      const answer = isTlsRequest(chunk) ? "N" : left.shift();
      if (answer === undefined) socket.destroy();
      else socket.write(answer);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const text = await outcome((server.address() as AddressInfo).port, words);
  await once(server.close(), "close");
  return { text, sent: Buffer.concat(received) };
}

test.for<readonly [string, readonly Buffer[], RegExp]>([
  ["sslrootcert=system", [asksForPassword], noTls],
  ["PGSSLROOTCERT=system sslmode=prefer", [asksForPassword], noTls],
  ["PGREQUIRESSL=1", [asksForPassword], noTls],
  ["requiressl=1", [asksForPassword], noTls],
  ["ssl=true PGSSLMODE=disable", [asksForPassword], noTls],
  ["PGSSLMODE=no-verify", [asksForPassword], noTls],
  ["sslaccept=strict", [asksForPassword], noTls],
  ["channel_binding=require", [asksForPassword], unbound],
  ["channel_binding=require", [asksForScram], unbound],
  ["require_auth=scram-sha-256", [asksForPassword], otherMethod],
  ["require_auth=scram-sha-256", [asksForScram, asksForPassword], otherMethod],
  ["require_auth=scram-sha-256", [asksForScram, admits], otherMethod],
  ["require_auth=scram-sha-256", [asksForScram, authentication(12, "v=AAAA")], /SASL/],
])("with %s, a server that offers less gets no password (%#)", async ([words, answers, cause]) => {
  const { text, sent } = await scripted(words, answers);
  expect(text).toMatch(cause);
  expect([sent.includes(postgresPassword), sent.includes("SELECT")]).toEqual([false, false]);
});

test("without such options, that server gets the password", async () => {
  expect((await scripted("", [asksForPassword])).sent.includes(postgresPassword)).toBe(true);
});

test("sslnegotiation=direct begins with the TLS handshake", async () => {
  const { sent } = await scripted("sslmode=require sslnegotiation=direct", []);
  expect([sent[0], sent.includes("postgresql")]).toEqual([22, true]);
});

test("the schema of --postgres is where statements find their tables", async (context) => {
  const port = await tlsPort(context);
  const url = `postgres://app:${postgresPassword}@127.0.0.1:${port}/app?pgbouncer=true&schema=`;
  const pool = await poolOf({ url: `${url}My%20%22shop%22`, source: "--postgres" });
  await pool.query(`CREATE SCHEMA "My ""shop"""`);
  expect((await pool.query("SELECT current_schema() AS s")).rows).toEqual([{ s: 'My "shop"' }]);
});

test("a silent host of a list is passed over, and tried again last", async (context) => {
  const port = await tlsPort(context);
  const proxy = await TcpProxy.before(`http://127.0.0.1:${port}`);
  context.onTestFinished(() => proxy.close());
  const silent = new URL(proxy.url).port;
  // Without a limit of its own, the first connection would wait for ever.
  const list = (other: number) =>
    `host=127.0.0.1,127.0.0.1 port=${silent},${other} connect_timeout=0`;
  proxy.decide = () => (proxy.faults === 0 ? "stall" : undefined);
  expect(await outcome(port, list(port))).toBe("tls");
  const refusing = await TcpProxy.before();
  context.onTestFinished(() => refusing.close());
  proxy.faults = 0;
  expect(await outcome(port, list(Number(new URL(refusing.url).port)))).toBe("tls");
  expect(proxy.faults).toBe(1);
});

test("a list of hosts leads to the primary, also after a failover", async (context) => {
  const primary = await PostgresServer.start(context);
  context.onTestFinished(() => primary.stop());
  const database = await primary.database();
  const standby = await primary.standby();
  context.onTestFinished(() => standby.stop());
  const hosts = `127.0.0.1:${standby.port},127.0.0.1:${primary.port}`;
  const url = database.url.replace(/127[^/]*/, hosts);
  const pool = await openPool(url, { env: {}, maxUses: 1 });
  const served = () =>
    pool.query("SELECT inet_server_port() AS port").then(
      ({ rows }) => rows[0].port,
      (error) => databaseFailure(error).message,
    );
  expect(await served()).toBe(primary.port);
  const wrong = await openPool(url.replace(postgresPassword, "wrong"), { env: {} });
  expect(await encryptionOf(wrong)).toMatch(/^database_unusable: .*authentication failed/);

  await using lockd = await openLockd({ store: `${url}?target_session_attrs=read-write` });
  const token = async () => {
    await using lease = await lockd.acquire("k");
    return lease.fencingToken;
  };
  const before = await token();
  const [{ lsn } = {}] = await database.admin("SELECT pg_current_wal_lsn() AS lsn");
  const replayed = `SELECT WHERE pg_last_wal_replay_lsn() >= '${lsn}'`;
  await until(async () => (await database.at(standby.port).admin(replayed)).length > 0);
  await primary.kill();
  expect(await served()).toMatch(/^database_unavailable: .*ECONNREFUSED.*is a standby/);
  await database.at(standby.port).admin("SELECT pg_promote()");
  expect(await served()).toBe(standby.port);
  expect(await token()).toBeGreaterThan(before);
});
