import { createServer, type IncomingHttpHeaders } from "node:http";
import {
  createServer as createHttp2Server,
  createSecureServer,
  type Http2ServerRequest as Request,
  type Http2ServerResponse as Response,
} from "node:http2";
import type { AddressInfo, Server, Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import type { TlsOptions } from "node:tls";
import { gunzipSync } from "node:zlib";
import type { TestContext } from "vitest";

/** A span as a collector receives it, flattened for assertions. */
export interface CollectedSpan {
  readonly name: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly attributes: Readonly<Record<string, unknown>>;
  readonly events: readonly string[];
  readonly failed: boolean;
}

export interface Collector {
  readonly url: string;
  readonly spans: CollectedSpan[];
  readonly services: Set<unknown>;
  /** The request headers and the resource attributes of each export. */
  readonly exports: Readonly<Record<"headers" | "resource", Readonly<Record<string, unknown>>>>[];
  stop(): Promise<void>;
}

interface OtlpValue {
  readonly stringValue?: string;
  readonly intValue?: number | string;
  readonly boolValue?: boolean;
}

interface OtlpAttribute {
  readonly key: string;
  readonly value: OtlpValue;
}

interface OtlpSpan extends Omit<CollectedSpan, "attributes" | "events" | "failed"> {
  readonly attributes: readonly OtlpAttribute[];
  readonly events?: readonly { readonly name: string }[];
  readonly status?: { readonly code?: number };
}

interface OtlpBody {
  readonly resourceSpans: readonly {
    readonly resource: { readonly attributes: readonly OtlpAttribute[] };
    readonly scopeSpans: readonly { readonly spans: readonly OtlpSpan[] }[];
  }[];
}

/** An OTLP collector over HTTP on a free port of this machine. */
export async function startCollector(): Promise<Collector> {
  const spans: CollectedSpan[] = [];
  const services = new Set<unknown>();
  const exports: Collector["exports"] = [];
  const server = createServer(async (request, response) => {
    const chunks: Buffer[] = [];
    for await (const chunk of request) chunks.push(chunk as Buffer);
    if (request.url !== "/v1/traces") {
      response.writeHead(404).end();
      return;
    }
    const body = JSON.parse(Buffer.concat(chunks).toString()) as OtlpBody;
    for (const { resource, scopeSpans } of body.resourceSpans) {
      services.add(plain(resource.attributes)["service.name"]);
      exports.push({ headers: request.headers, resource: plain(resource.attributes) });
      spans.push(...scopeSpans.flatMap((scope) => scope.spans.map(collected)));
    }
    response.writeHead(200, { "content-type": "application/json" }).end("{}");
  });
  const port = await listening(server);
  return { url: `http://127.0.0.1:${port}`, spans, services, exports, stop: () => closed(server) };
}

interface RawCollector {
  readonly url: string;
  /** Each export, with its message unpacked and read as Latin-1. */
  readonly received: { readonly headers: IncomingHttpHeaders; readonly text: string }[];
}

/** A collector that decodes no span, and ends with the test. `first` is for its first export. */
export async function startRawCollector(
  protocol: "grpc" | "http/protobuf" | "http/json",
  { onTestFinished }: Pick<TestContext, "onTestFinished">,
  { tls, first }: { readonly tls?: TlsOptions; readonly first?: "unavailable" | "silent" } = {},
): Promise<RawCollector> {
  const isGrpc = protocol === "grpc";
  const received: RawCollector["received"] = [];
  const answer = async (request: Request, response: Response): Promise<void> => {
    const { headers, url } = request;
    // A gRPC message is prefixed by one byte of flags and four of length.
    const body = (await buffer(request)).subarray(isGrpc ? 5 : 0);
    const isPacked = (headers["grpc-encoding"] ?? headers["content-encoding"]) === "gzip";
    if (!url?.endsWith(isGrpc ? "TraceService/Export" : "/v1/traces")) return;
    received.push({ headers, text: (isPacked ? gunzipSync(body) : body).toString("latin1") });
    const fault = received.length === 1 ? first : undefined;
    if (fault === "silent") return;
    response.statusCode = fault && !isGrpc ? 503 : 200;
    if (!isGrpc) return void response.end();
    response.setHeader("content-type", "application/grpc");
    response.addTrailers({ "grpc-status": fault ? "14" : "0" });
    response.end(Buffer.alloc(fault ? 0 : 5));
  };
  const plain = (): Server => (isGrpc ? createHttp2Server() : createServer());
  const server: Server = tls ? createSecureServer({ ...tls, allowHTTP1: true }) : plain();
  // A client that gives up resets its request.
  server.on("request", (request, response) => answer(request, response).catch(() => {}));
  const sockets: Socket[] = [];
  server.on("connection", (socket) => sockets.push(socket));
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const port = await listening(server);
  return { url: `${tls ? "https://localhost" : "http://127.0.0.1"}:${port}`, received };
}

function collected({ attributes, events, status, ...span }: OtlpSpan): CollectedSpan {
  return {
    ...span,
    attributes: plain(attributes),
    events: (events ?? []).map(({ name }) => name),
    failed: status?.code === 2,
  };
}

function plain(attributes: readonly OtlpAttribute[]): Readonly<Record<string, unknown>> {
  return Object.fromEntries(
    attributes.map(({ key, value }) => [
      key,
      value.stringValue ?? value.boolValue ?? Number(value.intValue),
    ]),
  );
}

async function listening(server: Pick<Server, "listen" | "address">): Promise<number> {
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  return (server.address() as AddressInfo).port;
}

function closed(server: Pick<Server, "close">): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
  });
}
