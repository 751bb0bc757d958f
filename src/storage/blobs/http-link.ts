/**
 * Requests to one host over kept connections, each within a time limit. They are written to the
 * socket directly: `node:http` takes twice the CPU, a quarter of an owner's work for a frame.
 */
import type { Socket } from "node:net";
import { AnswerReader, type HttpAnswer } from "./answer-reader.ts";
import { type BlobBody, sizeOfBody } from "./blobs.ts";
import { KeptConnections, type LinkPlace } from "./kept-connections.ts";

/** Shorter than the lease time of a log, so that an owner can try twice. */
export const stallMsDefault = 4_000;

/** Clean-up of the log relies on this limit: some stores date an upload from its beginning. */
const requestMsMax = 10 * 60_000;

/** Socket buffers hide an upload's progress, and the store needs time to make it durable. */
const uploadBytesPerMs = 256;
const uploadGraceMsMax = 60_000;

/** Large buffers are written in pieces, so that progress shows. */
const pieceBytes = 256 * 1024;

export interface LinkRequest {
  readonly method: string;
  /** Escaped, with the query. */
  readonly path: string;
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: BlobBody | undefined;
  /** How long nothing may move. */
  readonly stallMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface LinkAnswer extends HttpAnswer {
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

export class HttpLink {
  readonly #host: string;
  readonly #connections: KeptConnections;
  #hasAnswered = false;
  #isClosed = false;

  constructor(place: LinkPlace) {
    this.#host = place.host;
    this.#connections = new KeptConnections(place);
  }

  /** @throws NoAnswer, the signal's reason, or what reading the body threw */
  async send(request: LinkRequest): Promise<LinkAnswer> {
    try {
      return await this.#attempt(request, false);
    } catch (error) {
      if (!(error instanceof NoAnswer)) throw error;
      // The other kept connections are older, and would fail one after the other.
      this.#connections.dropIdle();
      // Closing cuts the requests that are under way, which must not go out again.
      if (!(error instanceof StaleConnection) || this.#isClosed) throw error;
      return this.#attempt(request, true);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#connections.dropAll();
  }

  #attempt(request: LinkRequest, wasRepeated: boolean): Promise<LinkAnswer> {
    const { body, signal } = request;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const head = headOf(request, this.#host);
      const reader = new AnswerReader();
      let [isSent, isHeard] = [false, false];
      const finish = (isKept: boolean): void => {
        watch.stop();
        signal?.removeEventListener("abort", abort);
        connection.user = undefined;
        if (isKept) this.#connections.keep(connection);
        else socket.destroy();
      };
      const fail = (error: unknown): void => {
        finish(false);
        reject(error);
      };
      const succeed = (answer: HttpAnswer): void => {
        this.#hasAnswered = true;
        // MinIO closes the connection after it has refused a body, and does not say so.
        const isRefused = body !== undefined && answer.status >= 300;
        finish(answer.isReusable && !isRefused && isSent && socket.writableLength === 0);
        resolve({ ...answer, wasRepeated });
      };
      const connection = this.#connections.take({
        data: (bytes) => {
          isHeard = true;
          try {
            const answer = reader.take(bytes);
            if (answer === undefined) watch.moved();
            else succeed(answer);
          } catch (error) {
            fail(new NoAnswer((error as Error).message));
          }
        },
        ended: (error) => {
          const answer = error === undefined ? reader.end() : undefined;
          if (answer !== undefined) succeed(answer);
          else if (isHeard) fail(new NoAnswer("the connection broke during the answer"));
          else fail(this.#noAnswer(error, connection.keptMs !== undefined));
        },
      });
      const { socket } = connection;
      const abort = (): void => fail(signal?.reason);
      const size = body === undefined ? 0 : sizeOfBody(body);
      const graceMs = Math.min(size / uploadBytesPerMs, uploadGraceMsMax);
      const watch = watchProgress((request.stallMs ?? stallMsDefault) + graceMs, fail);
      signal?.addEventListener("abort", abort);
      const sendLast = (bytes: Uint8Array): void => {
        isSent = true;
        socket.write(bytes);
      };
      if (body === undefined) sendLast(head);
      else if (body instanceof Uint8Array && size <= pieceBytes) {
        sendLast(Buffer.concat([head, body]));
      } else {
        socket.write(head);
        upload(socket, body, watch.moved).then((last) => last && sendLast(last), fail);
      }
    });
  }

  #noAnswer(error: NodeJS.ErrnoException | undefined, wasKept: boolean): NoAnswer {
    const closed = "the connection was closed without an answer";
    if (wasKept) return new StaleConnection(closed);
    if (error === undefined) return new NoAnswer(closed);
    const { code = "" } = error;
    // Once the host has answered, its name and certificate were right, and may be so again.
    const isLasting = !this.#hasAnswered;
    const { hostname } = this.#connections;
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

function headOf({ method, path, headers, body }: LinkRequest, host: string): Buffer {
  // Azure wants a length also for a PUT without a body.
  const length = (body || method === "PUT") && { "content-length": body ? sizeOfBody(body) : 0 };
  const fields = Object.entries({ host, ...headers, ...length });
  const lines = [`${method} ${path} HTTP/1.1`, ...fields.map(([name, is]) => `${name}: ${is}`)];
  // A line break would begin another header. The message leaves out the line, which may be secret.
  if (/[^ -~]/.test(lines.join(""))) throw new Error("a request's head is not printable ASCII");
  return Buffer.from(`${lines.join("\r\n")}\r\n\r\n`);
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

/**
 * Writes all but the last piece, and returns that once the length has proved right: a wrong body
 * must not land. Undefined if the connection has ended.
 */
async function upload(
  socket: Socket,
  body: BlobBody,
  moved: () => void,
): Promise<Uint8Array | undefined> {
  const size = sizeOfBody(body);
  let count = 0;
  let last: Uint8Array | undefined;
  for await (const chunk of body instanceof Uint8Array ? [body] : body.open()) {
    for (let at = 0; at < chunk.length; at += pieceBytes) {
      const piece = chunk.subarray(at, at + pieceBytes);
      count += piece.length;
      if (count > size) throw new Error(`a body of ${size} bytes has more`);
      if (count === size) last = Buffer.from(piece);
      else await new Promise((written) => socket.write(piece, written));
      if (socket.destroyed) return undefined;
      moved();
    }
  }
  if (count < size) throw new Error(`a body of ${size} bytes ended after ${count}`);
  return last;
}
