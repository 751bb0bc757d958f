/** Requests to one host over kept connections, each within a time limit. */
import type { Agent, ClientRequest, IncomingHttpHeaders, IncomingMessage } from "node:http";
import { type BlobBody, sizeOfBody } from "./blobs.ts";

/** Shorter than the lease time of a log, so that an owner can try twice. */
export const stallMsDefault = 4_000;

/** Clean-up of the log relies on this limit: some stores date an upload from its beginning. */
const requestMsMax = 10 * 60_000;

/** Socket buffers hide an upload's progress, and the store needs time to make it durable. */
const uploadBytesPerMs = 256;
const uploadGraceMsMax = 60_000;

/** Address translation forgets idle connections without telling either end. */
const idleMsMax = 30_000;

/** Large buffers are written in pieces, so that progress shows. */
const pieceBytes = 256 * 1024;

export interface LinkPlace {
  /** With the port, unless it is the default. */
  readonly host: string;
  readonly isSecure: boolean;
}

export interface LinkRequest {
  readonly method: string;
  /** Escaped, with the query. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: BlobBody | undefined;
  /** How long nothing may move. */
  readonly stallMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface LinkAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** The request was sent twice. The first may have landed, whatever this answer says. */
  readonly wasRepeated: boolean;
}

/** The request may have landed, or may still land. */
export class NoAnswer extends Error {
  override readonly name = "NoAnswer";
  /** The address or its certificate is wrong: nothing was sent, and trying again is of no use. */
  readonly isLasting: boolean;

  constructor(message: string, isLasting = false) {
    super(message);
    this.isLasting = isLasting;
  }
}

/** A kept connection turned out to be closed. */
class StaleConnection extends NoAnswer {}

type Transport = Pick<typeof import("node:http"), "request">;

export class HttpLink {
  readonly #target: { readonly hostname: string; readonly port: string };
  readonly #transport: Transport;
  readonly #agent: Agent;
  #hasAnswered = false;
  #isClosed = false;

  constructor({ host, isSecure }: LinkPlace) {
    const { hostname, port } = new URL(`${isSecure ? "https" : "http"}://${host}`);
    this.#target = { hostname: hostname.replace(/^\[|\]$/g, ""), port };
    const transport = isSecure
      ? process.getBuiltinModule("node:https")
      : process.getBuiltinModule("node:http");
    this.#transport = transport;
    // The agent unrefs the connections that it keeps.
    this.#agent = new transport.Agent({ keepAlive: true, timeout: idleMsMax, noDelay: true });
  }

  /** @throws NoAnswer, the signal's reason, or what reading the body threw */
  async send(request: LinkRequest): Promise<LinkAnswer> {
    try {
      return await this.#attempt(request, false);
    } catch (error) {
      if (!(error instanceof NoAnswer)) throw error;
      // The other kept connections are older, and would fail one after the other.
      for (const kept of Object.values(this.#agent.freeSockets)) {
        for (const socket of [...(kept ?? [])]) socket.destroy();
      }
      // Closing cuts the requests that are under way, which must not go out again.
      if (!(error instanceof StaleConnection) || this.#isClosed) throw error;
      return this.#attempt(request, true);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#agent.destroy();
  }

  #attempt(request: LinkRequest, wasRepeated: boolean): Promise<LinkAnswer> {
    const { method, path, headers, body, signal } = request;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const size = body === undefined ? 0 : sizeOfBody(body);
      const sent = this.#transport.request({
        ...this.#target,
        method,
        path,
        headers: body === undefined ? headers : { ...headers, "content-length": size },
        agent: this.#agent,
      });
      const end = (): void => {
        watch.stop();
        signal?.removeEventListener("abort", abort);
      };
      const fail = (error: unknown): void => {
        end();
        reject(error);
        sent.destroy();
      };
      const abort = (): void => fail(signal?.reason);
      const graceMs = Math.min(size / uploadBytesPerMs, uploadGraceMsMax);
      const watch = watchProgress((request.stallMs ?? stallMsDefault) + graceMs, fail);
      signal?.addEventListener("abort", abort);
      let isAnswered = false;
      sent.on("error", (error) => fail(this.#noAnswer(error, sent.reusedSocket && !isAnswered)));
      sent.on("response", (answer: IncomingMessage) => {
        isAnswered = true;
        this.#hasAnswered = true;
        watch.moved();
        const { statusCode: status = 0, socket } = answer;
        const chunks: Buffer[] = [];
        answer.on("data", (chunk: Buffer) => {
          chunks.push(chunk);
          watch.moved();
        });
        answer.on("error", () => fail(new NoAnswer("the connection broke during the answer")));
        answer.on("end", () => {
          end();
          // MinIO closes the connection after it has refused a body, and does not say so.
          if (body !== undefined && (status >= 300 || !sent.writableEnded)) socket.destroy();
          resolve({ status, headers: answer.headers, body: Buffer.concat(chunks), wasRepeated });
        });
      });
      if (body === undefined || (body instanceof Uint8Array && size <= pieceBytes)) sent.end(body);
      else upload(sent, body, watch.moved).catch(fail);
    });
  }

  #noAnswer(error: NodeJS.ErrnoException, wasKept: boolean): NoAnswer {
    const { code = "" } = error;
    if (wasKept) return new StaleConnection(`the connection was closed (${code})`);
    // Once the host has answered, its name and certificate were right, and may be so again.
    const isLasting = !this.#hasAnswered;
    const { hostname } = this.#target;
    if (code === "ENOTFOUND") return new NoAnswer(`the host ${hostname} is unknown`, isLasting);
    if (/wrong version number|packet length too long/.test(error.message)) {
      return new NoAnswer(`${hostname} does not speak TLS on this port`, isLasting);
    }
    if (/CERT|UNABLE_TO_VERIFY/.test(code)) {
      const fix = "NODE_EXTRA_CA_CERTS names a file with further CAs";
      return new NoAnswer(`its certificate is not trusted (${error.message}); ${fix}`, isLasting);
    }
    return new NoAnswer(error.message || code);
  }
}

function watchProgress(stallMs: number, fail: (error: NoAnswer) => void) {
  const beganMs = performance.now();
  let verdict: NodeJS.Immediate | undefined;
  // After this process has stood still, timers fire before the answer that is waiting gets read.
  const timer = setTimeout(() => {
    const why = `no answer for ${Math.round(stallMs / 100) / 10} s`;
    verdict = setImmediate(() => fail(new NoAnswer(why)));
  }, stallMs);
  return {
    moved(): void {
      clearImmediate(verdict);
      if (performance.now() - beganMs + stallMs < requestMsMax) timer.refresh();
      else fail(new NoAnswer(`not finished after ${requestMsMax / 60_000} minutes`));
    },
    stop(): void {
      clearImmediate(verdict);
      clearTimeout(timer);
    },
  };
}

/** Holds the last piece back until the length has proved right: a wrong body must not land. */
async function upload(sent: ClientRequest, body: BlobBody, moved: () => void): Promise<void> {
  const size = sizeOfBody(body);
  let count = 0;
  let last: Uint8Array | undefined;
  for await (const chunk of body instanceof Uint8Array ? [body] : body.open()) {
    for (let at = 0; at < chunk.length; at += pieceBytes) {
      const piece = chunk.subarray(at, at + pieceBytes);
      count += piece.length;
      if (count > size) throw new Error(`a body of ${size} bytes has more`);
      if (count === size) last = Buffer.from(piece);
      else await written(sent, piece);
      if (sent.destroyed) return;
      moved();
    }
  }
  if (count < size) throw new Error(`a body of ${size} bytes ended after ${count}`);
  sent.end(last);
}

/** A request that is destroyed before it has a connection never calls back. */
function written(sent: ClientRequest, piece: Uint8Array): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      sent.off("close", done);
      resolve();
    };
    sent.once("close", done).write(piece, done);
    if (sent.destroyed) done();
  });
}
