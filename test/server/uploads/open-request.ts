/** A request whose body the test sends piece by piece, and ends in any way. */
import { existsSync, readdirSync, readlinkSync } from "node:fs";
import { request } from "node:http";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { orUndefined } from "../../../src/api/or-undefined.ts";
import type { Http2Client } from "../tls-clients.ts";

export type Headers = Readonly<Record<string, string>>;

export interface Reply {
  /** 0 if the request ended without a response. */
  readonly status: number;
  readonly error?: string;
  readonly detail?: string;
  readonly [member: string]: unknown;
}

export interface OpenRequest {
  /** Resolves when the bytes have left, or the request is over. */
  write(bytes: Uint8Array | string): Promise<void>;
  /** Ends the body properly. */
  end(): void;
  /** A reset of the TCP connection, or of the HTTP/2 stream. */
  reset(): void;
  /** Closes the sending half of the connection. */
  halfClose(): void;
  /** Resolves when the connection or the stream is closed. */
  readonly reply: Promise<Reply>;
}

export type Opener = (path: string, headers?: Headers) => OpenRequest;

function replyOf(status: number, body: string): Reply {
  return { ...orUndefined(() => JSON.parse(body)), status };
}

/** Each request has a connection of its own. `url` may be that of a unix socket. */
export function overHttp1(url: string, tls?: ConnectionOptions): Opener {
  const { protocol, hostname, port, pathname } = new URL(url);
  return (path, headers = {}) => {
    const isUnix = protocol === "unix:";
    const plain = isUnix ? connect(pathname) : connect(Number(port), hostname);
    const socket: Socket = protocol === "https:" ? connectTls({ ...tls, socket: plain }) : plain;
    plain.setNoDelay().on("error", () => {});
    const sent = request({ method: "POST", path, headers, createConnection: () => socket });
    let received = Promise.resolve<Reply>({ status: 0 });
    sent.on("error", () => {}).flushHeaders();
    sent.on("response", (response) => {
      received = text(response)
        .catch(() => "")
        .then((body) => replyOf(response.statusCode ?? 0, body));
    });
    const reply = new Promise((resolve) => socket.once("close", resolve)).then(() => received);
    return {
      write: (bytes) => written(reply, (done) => sent.write(bytes, done)),
      end: () => void sent.end(),
      reset: () => void (isUnix ? plain.destroy() : plain.resetAndDestroy()),
      halfClose: () => void socket.end(),
      reply,
    };
  };
}

export function overHttp2(client: Http2Client): Opener {
  return (path, headers) => {
    const call = client.begin(path, headers);
    const { stream } = call;
    const reply = call.closed.then(() => replyOf(call.status || 0, call.text));
    return {
      write: (bytes) => written(reply, (done) => stream.write(bytes, done)),
      end: () => void stream.end(),
      // Not `close`, which ends the body first.
      reset: () => void stream.destroy(new Error("given up")),
      halfClose: () => void client.socket.end(),
      reply,
    };
  };
}

async function written(over: Promise<unknown>, write: (done: () => void) => void): Promise<void> {
  await Promise.race([over, new Promise<void>((resolve) => write(() => resolve()))]);
}

export function leaseHeaders(lease: { leaseId: string; txnId: string; fencingToken: number }) {
  const { leaseId, txnId, fencingToken } = lease;
  return { "x-lease-id": leaseId, "x-txn-id": txnId, "x-fencing-token": String(fencingToken) };
}

/** The temporary files of uploads that this process has open. Only Linux tells. */
export function openSpoolFiles(): string[] {
  const descriptors = existsSync("/proc/self/fd") ? readdirSync("/proc/self/fd") : [];
  return descriptors
    .map((name) => orUndefined(() => readlinkSync(`/proc/self/fd/${name}`)) ?? "")
    .filter((file) => /lockd-body-|\/content\/tmp\//.test(file));
}

/** The bodies of a disk store, complete or not. */
export function contentFiles(directory: string): string[] {
  if (!existsSync(`${directory}/content`)) return [];
  const entries = readdirSync(`${directory}/content`, { recursive: true, withFileTypes: true });
  return entries.filter((entry) => entry.isFile()).map(({ name }) => name);
}
