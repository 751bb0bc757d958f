/** Request bodies with a `Content-Encoding`. */
import { randomBytes } from "node:crypto";
import { brotliCompressSync, deflateSync, gzipSync } from "node:zlib";
import { afterAll, beforeAll, expect, test } from "vitest";
import { bytesOf } from "../conformance/lockd-suite.ts";
import { type RealServer, startRealServer } from "../support/real-server.ts";
import { routes } from "../support/routes.ts";
import { RawConnection } from "./raw-http.ts";

let server: RealServer;

beforeAll(async () => {
  server = await startRealServer({ jsonBytesMax: 1024 * 1024 });
});

afterAll(() => server.stop());

async function post(path: string, coding: string, body: Uint8Array, more = {}) {
  const headers = { "content-encoding": coding, ...more };
  const response = await fetch(server.url + path, { method: "POST", headers, body: body as never });
  return { status: response.status, ...((await response.json()) as object) };
}

async function held(key: string) {
  const lease = await server.lockd.acquire({ key, owner: "w", ttlSeconds: 600 });
  const { leaseId, txnId, fencingToken } = lease;
  const headers = { "x-lease-id": leaseId, "x-txn-id": txnId, "x-fencing-token": fencingToken };
  return { lease, headers };
}

const multipart = { "content-type": "multipart/related; boundary=b" };

function form(queue: string, payload: string, partHeader = ""): Buffer {
  const part = (name: string) => `--b\r\nContent-Disposition: form-data; name="${name}"\r\n`;
  const meta = `${part("meta")}\r\n{"queue":"${queue}"}\r\n`;
  return Buffer.from(`${meta}${part("payload")}${partHeader}\r\n${payload}\r\n--b--\r\n`);
}

/** It stays longer than one chunk when it is compressed. */
const long = JSON.stringify(randomBytes(100_000).toString("hex"));

test.each([
  ["gzip", gzipSync],
  ["Deflate", deflateSync],
  ["br", (text: string | Buffer) => brotliCompressSync(text, { params: { 1: 1 } })],
])("%s is unpacked: JSON, a state, an attachment, a message", async (coding, pack) => {
  const name = coding.toLowerCase();
  const { lease, headers } = await held(name);
  const requested = pack(`{"key":"other-${name}","owner":"w"}`);
  expect(await post("/v1/acquire", coding, requested)).toMatchObject({ key: `other-${name}` });
  await post(`/v1/update?key=${name}`, coding, pack(long), headers);
  await post(`/v1/attachments?key=${name}&name=a`, coding, pack(long), headers);
  await post("/v1/queue/enqueue", coding, pack(form(name, long)), multipart);
  const { lockd } = server;
  const [message] = await lockd.queues.dequeue({ queue: name, owner: "w", waitSeconds: -1 });
  const { body } = await lockd.attachments.retrieve({ ...lease, name: "a" });
  for (const stored of [(await lockd.get(lease)).body, body, message?.payload]) {
    expect(stored && Buffer.from(await bytesOf(stored)).toString() === long).toBe(true);
  }
});

test("limits count the unpacked bytes", async () => {
  const { headers } = await held("swollen");
  const swelling = gzipSync(`"${"x".repeat(3_000_000)}"`);
  for (const path of ["/v1/acquire", "/v1/update?key=swollen"]) {
    const { detail } = (await post(path, "gzip", swelling, headers)) as { detail?: string };
    expect(detail).toContain("1048576");
  }
});

test("where there is no limit, a body still cannot swell without end", async () => {
  const head = gzipSync('--b\r\nContent-Disposition: form-data; name="payload"\r\n\r\n');
  const members = Array<Buffer>(129).fill(gzipSync(Buffer.alloc(1024 * 1024)));
  const response = await post(
    "/v1/queue/enqueue?queue=swelling",
    "gzip",
    Buffer.concat([head, ...members]),
    multipart,
  );
  expect(response).toMatchObject({ status: 400, detail: expect.stringContaining("100 times") });
});

test.each([
  ["plain", (whole: Buffer) => whole],
  ["cut", (whole: Buffer) => gzipSync(whole).subarray(0, -4)],
  ["garbled", (whole: Buffer) => gzipSync(whole).fill(0, gzipSync(whole).length - 8)],
])("a body that is %s leaves nothing behind", async (name, spoil) => {
  const { lease, headers } = await held(name);
  const responses = [
    await post(`/v1/attachments?key=${name}&name=a`, "gzip", spoil(Buffer.from(long)), headers),
    await post("/v1/queue/enqueue", "gzip", spoil(form(name, long)), multipart),
  ];
  const refused = { status: 400, detail: expect.stringContaining("not valid gzip") };
  expect(responses).toMatchObject([refused, refused]);
  expect((await server.lockd.attachments.list(lease)).attachments).toEqual([]);
  expect((await server.lockd.queues.stats({ queue: name })).available).toBe(false);
});

test("any other coding is refused by its name, on every path", async () => {
  const refused = (name: string) => ({ status: 415, detail: expect.stringContaining(name) });
  const body = Buffer.from("{}");
  for (const path of routes.keys()) {
    expect(await post(path, "zstd", body), path).toMatchObject(refused("zstd"));
  }
  expect(await post("/v1/acquire", "gzip, br", body)).toMatchObject(refused("gzip, br"));
  const packedPart = form("q", "x", "Content-Encoding: gzip\r\n");
  expect(await post("/v1/queue/enqueue", "identity", packedPart, multipart)).toMatchObject(
    refused("gzip"),
  );
  const raw = new RawConnection(server.url);
  raw.say("POST /v1/update HTTP/1.1\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n");
  expect(await raw.until(/\}/)).toMatch(/^HTTP\/1\.1 415 .*gzip, chunked/s);
  raw.socket.destroy();
});

test("a character set as the coding, or a coding without a body, does no harm", async () => {
  for (const coding of ["UTF-8", "none"]) {
    const sent = form("sloppy", "x", `Content-Encoding: ${coding}\r\n`);
    expect(await post("/v1/queue/enqueue", coding, sent, multipart)).toMatchObject({ status: 200 });
  }
  const health = await fetch(`${server.url}/healthz`, { headers: { "content-encoding": "zstd" } });
  expect(health.status).toBe(200);
});
