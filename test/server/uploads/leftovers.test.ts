/** However an upload breaks off, nothing of it stays: no staged change, file, object or call. */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { describe, expect, type TestContext, test } from "vitest";
import { Fleet, type Member } from "../../support/fleet.ts";
import { RawWebSocket } from "../../support/raw-websocket.ts";
import { ownDirectory } from "../../support/test-blobs.ts";
import { until } from "../../support/until.ts";
import { serverBundle, user } from "../tls/tls-fixture.ts";
import { Http2Client, presenting } from "../tls-clients.ts";
import {
  contentFiles,
  type Headers,
  leaseHeaders,
  type Opener,
  type OpenRequest,
  openSpoolFiles,
  overHttp1,
  overHttp2,
} from "./open-request.ts";

/** Valid JSON as it is, so that only the transport can tell that more was to come. */
const document = Buffer.from(JSON.stringify({ text: randomBytes(100_000).toString("hex") }));
const part = (name: string) => `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n`;

const uploads: readonly [path: string, first: Uint8Array | string, headers?: Headers][] = [
  ["/v1/update?key=k", document, { "x-lockd-release": "commit" }],
  ["/v1/update?key=k", gzipSync(document), { "content-encoding": "gzip" }],
  ["/v1/update?key=k", "{}"],
  ["/v1/mutate?key=k", '{"mutations":["/n++"]}'],
  ["/v1/metadata?key=k", '{"query_hidden":true}'],
  ["/v1/attachments?key=k&name=a", document],
  [
    "/v1/queue/enqueue",
    `${part("meta")}{"queue":"q"}\r\n${part("payload")}${document}`,
    { "content-type": "multipart/related; boundary=b" },
  ],
];

const endings: Readonly<Record<string, (request: OpenRequest) => void>> = {
  "a reset": (request) => request.reset(),
  "a half-close": (request) => request.halfClose(),
  "a stall": () => {},
};

function settingsIn(directory: string, ending: string) {
  const bundle = `${directory}/server.pem`;
  writeFileSync(bundle, serverBundle.pem, { mode: 0o600 });
  const timeout = ending === "a stall" ? "200ms" : "0";
  return { bundle, "body-idle-timeout": timeout, "s3-encrypt-buffer-budget": "64KiB" };
}

/** A connection for each request, because a half-close ends all of its streams. */
function http2To(context: TestContext, url: string): Opener {
  return (path, headers) => {
    const client = new Http2Client(url, presenting(user));
    context.onTestFinished(() => client.session.destroy());
    return overHttp2(client)(path, headers);
  };
}

/** Breaks every kind of upload off, with and without an announced length. */
async function breakAll(owner: Member, openers: readonly Opener[], ending: string): Promise<void> {
  const { lockd, server } = owner;
  const lease = await lockd.acquire({ key: "k", owner: "o", ttlSeconds: 900 });
  const next = lockd.acquire({ key: "k", owner: "next", blockSeconds: 900 });
  for (const open of openers) {
    const requests = uploads.flatMap(([path, first, headers]) =>
      [{}, { "content-length": String(first.length + 1) }].map(async (length) => {
        const request = open(path, { ...leaseHeaders(lease), ...headers, ...length });
        await request.write(first);
        return request;
      }),
    );
    const begun = await Promise.all(requests);
    // Both attachments, both messages and the long plain states have reached a file.
    if (ending !== "a stall" && process.platform === "linux") {
      await until(() => expect(openSpoolFiles().length).toBeGreaterThanOrEqual(6));
    }
    for (const request of begun) endings[ending]?.(request);
    for (const { status, error } of await Promise.all(begun.map(({ reply }) => reply))) {
      if (ending === "a stall") expect([status, error]).toEqual([408, "request_timeout"]);
      else expect([0, 400]).toContain(status);
    }
    await until(() => expect([...server.suspects(), ...openSpoolFiles()]).toEqual([]));
  }
  expect(await lockd.status({ key: "k" })).toMatchObject({ held: true, staged: false, version: 0 });
  expect((await lockd.queues.stats({ queue: "q" })).available).toBe(false);
  await lockd.release(lease);
  expect((await next).fencingToken).toBe(2);
  expect(owner.logs.filter(({ level }) => level === "error")).toEqual([]);
}

describe.for(Object.keys(endings))("%s leaves nothing", (ending) => {
  test("on a disk, over HTTP/1.1, HTTP/2 and the owner's socket", async (context) => {
    const directory = ownDirectory(context);
    const store = `${directory}/store`;
    const settings = { ...settingsIn(directory, ending), store: `disk://${store}` };
    const owner = await new Fleet(context).start(settings);
    const socket = overHttp1(`unix://${store}/lockd.sock`);
    const http1 = overHttp1(owner.url, presenting(user));
    await breakAll(owner, [http1, http2To(context, owner.url), socket], ending);
    expect(contentFiles(store)).toEqual([]);
  });

  test("on a shared log, through a standby", async (context) => {
    const fleet = new Fleet(context);
    const settings = settingsIn(ownDirectory(context), ending);
    // Either of the two may be the one that notices a stall.
    const owner = await fleet.start({ ...settings, "body-idle-timeout": "0" });
    const standby = await fleet.start({ ...settings, ha: "concurrent" });
    const http1 = overHttp1(standby.url, presenting(user));
    await breakAll(owner, [http1, http2To(context, standby.url)], ending);
    expect(standby.server.suspects()).toEqual([]);
  });
});

test("the owner's refusal of a stalled body passes through a standby", async (context) => {
  const fleet = new Fleet(context);
  const owner = await fleet.start({ "body-idle-timeout": "200ms" });
  const standby = await fleet.start({ ha: "concurrent", "body-idle-timeout": "0" });
  await breakAll(owner, [overHttp1(standby.url)], "a stall");
});

test("an HTTP/2 body that ends before its announced length is not stored", async (context) => {
  const owner = await new Fleet(context).start(settingsIn(ownDirectory(context), "an early end"));
  const lease = await owner.lockd.acquire({ key: "k", owner: "o", ttlSeconds: 900 });
  for (const [path, first, headers] of uploads) {
    const length = { "content-length": String(first.length + 1) };
    const request = http2To(context, owner.url)(path, {
      ...leaseHeaders(lease),
      ...headers,
      ...length,
    });
    await request.write(first).then(request.end);
    expect((await request.reply).status).toBe(0);
  }
  await until(() => expect([...owner.server.suspects(), ...openSpoolFiles()]).toEqual([]));
  expect(await owner.lockd.status({ key: "k" })).toMatchObject({ staged: false, version: 0 });
});

test("the parts of a broken upload leave the bucket at once", async (context) => {
  const fleet = new Fleet(context);
  const { lockd, url } = await fleet.start();
  const lease = await lockd.acquire({ key: "k", owner: "o", ttlSeconds: 900 });
  const parts = () => [...fleet.blobs.objects.keys()].filter((name) => name.startsWith("content/"));
  const request = overHttp1(url)("/v1/attachments?key=k&name=a", leaseHeaders(lease));
  await request.write(Buffer.alloc(17 * 1024 * 1024));
  await until(() => parts().length === 2);
  request.reset();
  await until(() => expect(parts()).toEqual([]));
});

test("a stalled restore is cut, and the next one succeeds", async (context) => {
  const source = await new Fleet(context).start();
  const lease = await source.lockd.acquire({ key: "k", owner: "o" });
  await source.lockd.update({ ...lease, release: "commit" }, document);
  const chunks = await Array.fromAsync(await source.lockd.backups.save({}), (c) => Buffer.from(c));
  const backup = Buffer.concat(chunks);
  const target = await new Fleet(context).start({ "body-idle-timeout": "200ms" });
  const stalled = overHttp1(target.url)("/v1/x/restore");
  await stalled.write(backup.subarray(0, backup.length / 2));
  expect(await stalled.reply).toMatchObject({ status: 408, error: "request_timeout" });
  const whole = overHttp1(target.url)("/v1/x/restore");
  await whole.write(backup).then(whole.end);
  expect(await whole.reply).toMatchObject({ status: 200, keys: 1 });
});

test("a WebSocket message that breaks off is not carried out", async (context) => {
  const { lockd, url } = await new Fleet(context).start();
  const wire = await RawWebSocket.open(url);
  const frame = [1, "acquire", { key: "k", owner: "o" }];
  await new Promise((sent) => wire.socket.send(JSON.stringify([frame]), { fin: false }, sent));
  wire.socket.close();
  await wire.closed;
  expect((await lockd.status({ key: "k" })).fencingToken).toBe(0);
});
