/** The container `box` of the account `acc`, in memory on loopback. It checks no signature. */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "vitest";

export type AzureResponse = readonly [status: number, headers?: object, body?: Buffer | string];

export const azureRefusal = (status: number, code: string, headers = {}): AzureResponse => [
  status,
  { "x-ms-error-code": code, ...headers },
];

export async function ownAzure(context: Pick<TestContext, "onTestFinished">) {
  const blobs = new Map<string, { readonly bytes: Buffer; readonly written: string }>();
  const usual = ({ method, headers }: IncomingMessage, url: URL, bytes: Buffer): AzureResponse => {
    const name = url.pathname.replace(/^\/acc\/box\/?/, "");
    if (name === "") {
      const entries = [...blobs]
        .filter(([one]) => one.startsWith(url.searchParams.get("prefix") ?? ""))
        .map(([one, { written }]) => {
          const properties = `<Properties><Last-Modified>${written}</Last-Modified></Properties>`;
          return `<Blob><Name>${one}</Name>${properties}</Blob>`;
        });
      const list = `<EnumerationResults><Blobs>${entries.join("")}</Blobs></EnumerationResults>`;
      return [200, { "content-type": "application/xml" }, list];
    }
    const blob = blobs.get(name);
    if (method === "PUT") {
      if (blob !== undefined) return azureRefusal(409, "BlobAlreadyExists");
      blobs.set(name, { bytes, written: new Date().toUTCString() });
      return [201];
    }
    if (blob === undefined) return azureRefusal(404, "BlobNotFound");
    if (method === "DELETE" && blobs.delete(name)) return [202];
    const [from = 0, to = Infinity] = `${headers["x-ms-range"]}`.match(/\d+/g)?.map(Number) ?? [];
    const range = `bytes ${from}-${to}/${blob.bytes.length}`;
    const about = { etag: "1", "last-modified": blob.written, "content-range": range };
    return [200, about, blob.bytes.subarray(from, to + 1)];
  };
  const server = createServer(async (request, response) => {
    const url = new URL(request.url ?? "", "http://here");
    const bytes = await buffer(request);
    const isList = url.searchParams.get("comp") === "list";
    // Some proxies support no expectation.
    if (request.headers.expect !== undefined) return void response.writeHead(417).end();
    const special = azure.before(isList ? "LIST" : `${request.method}`, url.searchParams);
    const [status, headers, body = ""] = special ?? usual(request, url, bytes);
    response.writeHead(status, { ...headers, "content-length": Buffer.byteLength(body) }).end(body);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  context.onTestFinished(() => server.close().closeAllConnections());
  const azure = {
    url: `azure://acc/box?endpoint=http://127.0.0.1:${(server.address() as AddressInfo).port}/acc`,
    /**
     * If it returns a response, that is sent instead of the real one. The verb is a method, or
     * LIST.
     */
    before: (_verb: string, _query: URLSearchParams): AzureResponse | undefined => undefined,
  };
  return azure;
}
