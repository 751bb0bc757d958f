/** A small S3 in this process, with faults on demand. It tests our client, not S3. */
import { createHash, createHmac } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { asXml, elementsOf, textOf } from "./xml-text.ts";

export type S3Verb = "create" | "get" | "list" | "delete" | "lifecycle" | "versioning";

export interface S3Call {
  readonly verb: S3Verb;
  /** With the store's prefix. Of a listing, the prefix; empty when many are deleted. */
  readonly key: string;
  /** Any key id is accepted with the right secret, so that a fault can pick one process. */
  readonly accessKeyId: string | undefined;
  readonly headers: IncomingMessage["headers"];
}

interface Reply {
  readonly status: number;
  /** Makes the body an S3 error. */
  readonly code?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
}

/** "cut" closes the connection, "hang" never responds, and a reply replaces the real response. */
export type S3Fault = "cut" | "hang" | Reply;

/** May take its time: the request waits meanwhile, and goes on even if its sender has gone. */
export type S3Hook = (call: S3Call) => S3Fault | undefined | Promise<S3Fault | undefined>;

const secret = "s3-server-secret";
const skewMsMax = 15 * 60_000;

/** @example const s3 = await S3Server.start(); lockd(["--store", s3.url()], { env: s3.env }) */
export class S3Server {
  readonly bucket = "bucket";
  readonly objects = new Map<string, { readonly bytes: Buffer; readonly written: number }>();
  readonly counts = {
    create: 0,
    get: 0,
    list: 0,
    delete: 0,
    lifecycle: 0,
    versioning: 0,
    connections: 0,
  };
  /** Credentials for `s3://` and `aws://`. */
  readonly env = this.envOf("tester");
  region = "us-east-1";
  /** Of each request: half before it lands, half after. */
  latencyMs = 0;
  /** How far the store's clock is ahead. Signatures are refused beyond 15 minutes. */
  skewMs = 0;
  /** Lets time pass for the store alone, without any effect on signatures. */
  agedMs = 0;
  ignoresConditions = false;
  pageSize = 1000;
  /** The bucket's lifecycle configuration: its `<Rule>` elements. */
  lifecycle: string | undefined;
  /** The bucket's versioning status. */
  versioning: string | undefined;
  /** The Server header. */
  serverName = "test";
  /** A fault from here means that the request does not land. */
  before: S3Hook | undefined;
  /** A fault from here comes after the request has landed. */
  after: S3Hook | undefined;
  readonly #server = createServer((request, response) => {
    this.#serve(request, response).catch(() => response.destroy());
  });
  #isCut = false;
  #host = "";

  static async start(): Promise<S3Server> {
    const s3 = new S3Server();
    s3.#server.keepAliveTimeout = 60_000;
    s3.#server.on("connection", (socket) => {
      s3.counts.connections += 1;
      if (s3.#isCut) socket.destroy();
    });
    await once(s3.#server.listen(0, "127.0.0.1"), "listening");
    s3.#host = `127.0.0.1:${(s3.#server.address() as AddressInfo).port}`;
    return s3;
  }

  get host(): string {
    return this.#host;
  }

  url(prefix = "store"): string {
    return `s3://${this.host}/${this.bucket}/${prefix}?insecure=1`;
  }

  awsUrl(prefix = "store"): string {
    return `aws://${this.bucket}/${prefix}?endpoint=http://${this.host}&region=${this.region}`;
  }

  envOf(accessKeyId: string): Record<string, string> {
    return {
      LOCKD_S3_ACCESS_KEY_ID: accessKeyId,
      LOCKD_S3_SECRET_ACCESS_KEY: secret,
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secret,
      AWS_EC2_METADATA_DISABLED: "true",
    };
  }

  nowMs(): number {
    return Date.now() + this.skewMs + this.agedMs;
  }

  /** Closes all connections, and every new one at once, until {@link reconnect}. */
  cut(): void {
    this.#isCut = true;
    this.#server.closeAllConnections();
  }

  reconnect(): void {
    this.#isCut = false;
  }

  async stop(): Promise<void> {
    this.cut();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = new URL(request.url ?? "", "http://s3");
    const body = await buffer(request);
    const [, bucket, ...path] = url.pathname.split("/").map(decodeURIComponent);
    const call: S3Call = {
      verb: verbOf(request.method, url.searchParams),
      key: url.searchParams.get("prefix") ?? path.join("/"),
      accessKeyId: /Credential=([^/]*)/.exec(request.headers.authorization ?? "")?.[1],
      headers: request.headers,
    };
    this.counts[call.verb] += 1;
    if (this.latencyMs > 0) await sleep(this.latencyMs / 2);
    let reply = (await this.before?.(call)) ?? this.#refusal(request, url, body);
    if (bucket !== this.bucket) reply ??= { status: 404, code: "NoSuchBucket" };
    // The time at which the request was applied, however long the response is delayed afterwards.
    const date = new Date(this.nowMs()).toUTCString();
    if (reply === undefined) {
      const real = this.#apply(call, url.searchParams, body);
      reply = (await this.after?.(call)) ?? real;
    }
    if (this.latencyMs > 0) await sleep(this.latencyMs / 2);
    if (reply === "cut") response.destroy();
    if (typeof reply === "string") return;
    const { status, code, headers } = reply;
    const error = code && `<Error><Code>${code}</Code><Message>${code}.</Message></Error>`;
    response
      .writeHead(status, { date, server: this.serverName, ...headers })
      .end(error ?? reply.body);
  }

  /** Checks the signature without the SDK, so that the two cannot share a mistake. */
  #refusal({ method, headers }: IncomingMessage, url: URL, body: Buffer): Reply | undefined {
    const pattern = /Credential=[^/]*\/(.*), SignedHeaders=(.*), Signature=(.*)/;
    const [, scope, signed, signature] = pattern.exec(headers.authorization ?? "") ?? [];
    if (scope === undefined || signed === undefined) return { status: 403, code: "AccessDenied" };
    if (scope.split("/")[1] !== this.region) {
      const named = { "x-amz-bucket-region": this.region };
      return { status: 400, code: "AuthorizationHeaderMalformed", headers: named };
    }
    const stamp = String(headers["x-amz-date"]);
    const signedMs = Date.parse(stamp.replace(/(....)(..)(..T..)(..)/, "$1-$2-$3:$4:"));
    const aheadMs = signedMs - Date.now() - this.skewMs;
    // A client may sign by its own clock, or by the time that the server reported.
    if (aheadMs < -skewMsMax || aheadMs > skewMsMax + this.agedMs) {
      return { status: 403, code: "RequestTimeTooSkewed" };
    }
    const sha256 = (data: string | Buffer) => createHash("sha256").update(data).digest("hex");
    const payload = headers["x-amz-content-sha256"];
    if (payload !== "UNSIGNED-PAYLOAD" && payload !== sha256(body)) {
      return { status: 400, code: "XAmzContentSHA256Mismatch" };
    }
    const md5 = headers["content-md5"];
    if (md5 !== undefined && md5 !== createHash("md5").update(body).digest("base64")) {
      return { status: 400, code: "BadDigest" };
    }
    const query = url.search.slice(1).split("&").sort().join("&");
    const lines = signed.split(";").map((name) => `${name}:${headers[name]}`);
    const canonical = [method, url.pathname, query, ...lines, "", signed, payload].join("\n");
    const text = ["AWS4-HMAC-SHA256", stamp, scope, sha256(canonical)].join("\n");
    let key = Buffer.from(`AWS4${secret}`);
    for (const part of [...scope.split("/"), text]) {
      key = createHmac("sha256", key).update(part).digest();
    }
    if (key.toString("hex") === signature) return undefined;
    return { status: 403, code: "SignatureDoesNotMatch" };
  }

  /** Synchronous, so that a condition is decided and applied in one step. */
  #apply({ verb, key, headers }: S3Call, query: URLSearchParams, body: Buffer): Reply {
    switch (verb) {
      case "create": {
        const mustBeFree = headers["if-none-match"] === "*" && !this.ignoresConditions;
        if (mustBeFree && this.objects.has(key)) return { status: 412, code: "PreconditionFailed" };
        this.objects.set(key, { bytes: body, written: this.nowMs() });
        return { status: 200, headers: { etag: etagOf(body) } };
      }
      case "get":
        return this.#object(key, headers.range);
      case "list":
        return this.#page(key, query.get("continuation-token") ?? "");
      case "delete":
        if (key !== "") this.objects.delete(key);
        for (const entry of elementsOf(body.toString(), "Object")) {
          this.objects.delete(textOf(entry, "Key") ?? "");
        }
        return key === "" ? { status: 200, body: "<DeleteResult/>" } : { status: 204 };
      case "versioning": {
        const status = this.versioning ? `<Status>${this.versioning}</Status>` : "";
        return {
          status: 200,
          body: `<VersioningConfiguration>${status}</VersioningConfiguration>`,
        };
      }
      case "lifecycle": {
        if (!this.lifecycle) return { status: 404, code: "NoSuchLifecycleConfiguration" };
        const rules = `<LifecycleConfiguration>${this.lifecycle}</LifecycleConfiguration>`;
        return { status: 200, body: rules };
      }
    }
  }

  #object(key: string, range: string | undefined): Reply {
    const found = this.objects.get(key);
    if (found === undefined) return { status: 404, code: "NoSuchKey" };
    const { bytes, written } = found;
    const headers = { "last-modified": new Date(written).toUTCString(), etag: etagOf(bytes) };
    if (range === undefined) return { status: 200, headers, body: bytes };
    const [from = 0, to = 0] = range.slice("bytes=".length).split("-").map(Number);
    if (from >= bytes.length) return { status: 416, code: "InvalidRange" };
    const body = bytes.subarray(from, to + 1);
    const contentRange = `bytes ${from}-${from + body.length - 1}/${bytes.length}`;
    return { status: 206, headers: { ...headers, "content-range": contentRange }, body };
  }

  #page(prefix: string, after: string): Reply {
    const all = [...this.objects].filter(([key]) => key.startsWith(prefix) && key > after);
    const page = all.sort(([one], [other]) => (one < other ? -1 : 1)).slice(0, this.pageSize);
    const entries = page.map(([key, { written }]) => {
      const time = `<LastModified>${new Date(written).toISOString()}</LastModified>`;
      return `<Contents><Key>${asXml(key)}</Key>${time}</Contents>`;
    });
    const goesOn = all.length > page.length;
    const token = `<NextContinuationToken>${asXml(page.at(-1)?.[0] ?? "")}</NextContinuationToken>`;
    const end = `<IsTruncated>${goesOn}</IsTruncated>${goesOn ? token : ""}`;
    return { status: 200, body: `<ListBucketResult>${entries.join("")}${end}</ListBucketResult>` };
  }
}

const etagOf = (bytes: Buffer): string => `"${createHash("md5").update(bytes).digest("hex")}"`;

function verbOf(method: string | undefined, query: URLSearchParams): S3Verb {
  if (method === "PUT") return "create";
  if (method !== "GET") return "delete";
  if (query.has("lifecycle")) return "lifecycle";
  if (query.has("versioning")) return "versioning";
  return query.has("list-type") ? "list" : "get";
}
