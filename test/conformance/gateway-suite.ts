/**
 * What every adapter that speaks HTTP has to do when a gateway responds with status 200 and
 * something else than the service's response. SDKs differ in what they take for a success, also
 * from one version to the next.
 */
import { once } from "node:events";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { describe, expect, it, type TestContext } from "vitest";
import type { Blobs } from "../../src/features/shared-log/storage/blobs/blobs.ts";
import type { BlobSettings } from "../../src/ports/blob-settings.ts";
import { blobsAt } from "../support/test-blobs.ts";
import { namesBelow, textAt } from "./blob-suite.ts";

/** An empty store at 127.0.0.1 for one test. */
type OpenService = (context: TestContext) => Promise<BlobSettings & { readonly url: string }>;

interface Reply {
  readonly status: number;
  readonly headers: IncomingMessage["headers"];
  readonly body: Buffer;
}

/** `pass` sends the request to the service, and returns its response. */
type Fault = (response: ServerResponse, pass: () => Promise<Reply>) => Promise<void>;

const page = "<!DOCTYPE html><html><body>Back soon</body></html>";
const half = (body: Buffer): Buffer => body.subarray(0, body.length >> 1);

function send(response: ServerResponse, { status, headers, body }: Reply): void {
  response.writeHead(status, { ...headers, "content-length": body.length }).end(body);
}

/** The request does not reach the service. */
function ownResponse(text: string, headers: Reply["headers"] = {}): Fault {
  return async (response) => send(response, { status: 200, headers, body: Buffer.from(text) });
}

/** The service's headers with another body. A gateway that knows no ranges drops their header. */
function otherBody(change: (body: Buffer) => Buffer, keepsRange = true): Fault {
  return async (response, pass) => {
    const { headers, body } = await pass();
    if (!keepsRange) delete headers["content-range"];
    send(response, { status: 200, headers, body: change(body) });
  };
}

const faults: Readonly<Record<string, Fault>> = {
  "an HTML page": ownResponse(page, { "content-type": "text/html" }),
  "an HTML page from a file": ownResponse(page, {
    "content-type": "text/html",
    "last-modified": new Date(0).toUTCString(),
    etag: '"5f3a-32"',
  }),
  "an empty response": ownResponse(""),
  "an HTML page under the service's headers": otherBody(() => Buffer.from(page)),
  "no body under the service's headers": otherBody(() => Buffer.alloc(0)),
  "half of the body, with that length": otherBody(half),
  "half of the body, with that length and no range": otherBody(half, false),
  async "half of the body, and then a cut"(response, pass) {
    const { headers, body } = await pass();
    response.writeHead(200, { ...headers, "content-length": body.length + 1 });
    response.write(half(body), () => response.destroy());
  },
};

/** A proxy before the store's service, which keeps the `Host` that requests are signed with. */
async function behindGateway(context: TestContext, open: OpenService) {
  const { url, ...settings } = await open(context);
  const [address = "", port] = /127\.0\.0\.1:(\d+)/.exec(url) ?? [];
  const gateway = { fault: undefined as Fault | undefined, passes: 0 };
  const server = createServer(async (incoming, response) => {
    const sent = await buffer(incoming);
    const pass = async (): Promise<Reply> => {
      const { method, url: path } = incoming;
      const options = { host: "127.0.0.1", port, method, path, headers: incoming.headers };
      const [reply] = await once(request({ ...options, agent: false }).end(sent), "response");
      const { "transfer-encoding": _, ...headers } = reply.headers;
      return { status: reply.statusCode, headers, body: await buffer(reply) };
    };
    gateway.passes -= 1;
    if (gateway.fault === undefined || gateway.passes >= 0) send(response, await pass());
    else await gateway.fault(response, pass);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  context.onTestFinished(() => server.close().closeAllConnections());
  const own = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const blobs = await blobsAt(url.replace(address, own), settings);
  context.onTestFinished(() => blobs.close());
  /** Runs `call` while all requests after the first `passes` meet the fault. */
  const during = async <Result>(fault: Fault, call: () => Promise<Result>, passes = 0) => {
    Object.assign(gateway, { fault, passes });
    return await call().finally(() => (gateway.fault = undefined));
  };
  return { blobs, during };
}

const outage = { kind: "unavailable" };
const text = "0123456789".repeat(20);

const reads: Readonly<Record<string, (blobs: Blobs) => Promise<unknown>>> = {
  list: (blobs) => blobs.list("log/"),
  "list of nothing": (blobs) => blobs.list("content/"),
  get: (blobs) => blobs.get("log/1"),
  "get of a range": (blobs) => blobs.get("log/1", { from: 10, length: 100 }),
  "get of a range beyond the end": (blobs) => blobs.get("log/1", { from: 0, length: 1000 }),
  "get of a free name": (blobs) => blobs.get("log/9"),
};

export function describeGateway(title: string, open: OpenService): void {
  describe(`blobs behind a gateway: ${title}`, () => {
    it.for(Object.entries(faults))("status 200 and %s", async ([, fault], context) => {
      const { blobs, during } = await behindGateway(context, open);
      const create = (name: string) => blobs.create(name, Buffer.from(text));
      // A write may reach the service, and be reported as done. It must then have been done.
      const expectHonestCreate = async (name: string, passes = 0) => {
        const { made } = await during(fault, () => create(name), passes);
        if (made) expect.soft(await textAt(blobs, name), `create ${name}`).toBe(text);
      };
      await expect
        .soft(
          during(fault, () => blobs.list("log/")),
          "first list",
        )
        .rejects.toMatchObject(outage);
      // Where the first write makes the container, that is its second request.
      await expectHonestCreate("first/1", 1);
      await expectHonestCreate("first/2");
      for (const name of ["log/1", "log/2", "log/3"]) await create(name);

      for (const [verb, read] of Object.entries(reads)) {
        await expect
          .soft(
            during(fault, () => read(blobs)),
            verb,
          )
          .rejects.toMatchObject(outage);
      }
      const again = await during(fault, () => blobs.create("log/1", Buffer.from("other")));
      expect.soft(again, "create of a taken name").toMatchObject({ made: false });
      expect(await textAt(blobs, "log/1")).toBe(text);

      for (const names of [["log/1"], ["log/2", "log/3"]]) {
        const error = await during(fault, () => blobs.delete(names)).catch((thrown) => thrown);
        if (error !== undefined) expect.soft(error, "delete").toMatchObject(outage);
        const left = (await namesBelow(blobs, "log/")).filter((name) => names.includes(name));
        if (error === undefined) expect.soft(left, "after a delete").toEqual([]);
      }
    });
  });
}
