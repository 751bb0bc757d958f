/**
 * Replaces the standard streams when they are pipes or sockets. Node.js makes those non-blocking
 * for every process that shares them, so another program's next write to a full pipe fails and its
 * output is cut. Blocking writes are no solution, because a slow reader would hold up renewals,
 * requests and signals.
 *
 * So the shared descriptor keeps its mode. On Linux the pipe is reopened as a private, non-blocking
 * descriptor; elsewhere a write that may block runs in the thread pool.
 *
 * A server also replaces the streams of a terminal, to which Node.js writes synchronously.
 */
import { constants, fstatSync, openSync, readlinkSync, write, writeSync } from "node:fs";
import { type Readable, Writable } from "node:stream";
import { exitCodes } from "../../api/error-registry.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { RelayedInput } from "../input/relayed-input.ts";

/**
 * The capacity that any empty pipe or socket has, and how much of it even the shortest write may
 * use.
 */
const roomBytes = 16_384;
const writeBytesMin = 1_024;

/** Milliseconds before the next attempt, when somebody else has made a full pipe non-blocking. */
const retryMs = 2;

type Done = (error?: Error | null) => void;

/** The pipes, sockets and terminals among stdout and stderr; empty unless this is a server. */
const serverOutputs = new Set<SharedPipe>();

/** Call this before anything touches one of the streams. */
export function leavePipesBlocking(): void {
  for (const [at, name] of ["stdout", "stderr"].entries()) {
    // After a plain `fstatSync` of a pipe, Node.js 24.18 fails to follow the links to packages.
    const stats = orUndefined(() => fstatSync(at + 1, { bigint: true }));
    if (stats === undefined || !(stats.isFIFO() || stats.isSocket())) continue;
    replaceOutput(name, new SharedPipe(at + 1, stats.isFIFO() ? "pipe" : "socket"));
  }
  const usual = Object.getOwnPropertyDescriptor(process, "stdin")?.get;
  let input: unknown;
  const get = (): unknown => {
    input ??= ownInput() ?? usableInput(usual?.call(process));
    return input;
  };
  Object.defineProperty(process, "stdin", { get, configurable: true, enumerable: true });
}

function replaceOutput(name: string, value: SharedPipe): void {
  Object.defineProperty(process, name, { value, configurable: true, enumerable: true });
  process.prependListener("exit", (code) => value.flush(code));
}

/** From now on, a reader that takes no output holds up neither this process nor its exit. */
export function unblockServerOutput(): void {
  for (const name of ["stdout", "stderr"] as const) {
    const { fd, isTTY } = process[name];
    if (isTTY)
      replaceOutput(
        name,
        new SharedPipe(fd, "terminal").on("error", () => {}),
      );
    const output: Writable = process[name];
    if (output instanceof SharedPipe) serverOutputs.add(output);
  }
}

/** The streams on which a server's output still waits for its reader. */
export function pendingServerOutputs(): Writable[] {
  return [...serverOutputs].filter((output) => output.writableLength > 0);
}

/**
 * Reopens stdin if it is an anonymous pipe. A named pipe that is opened after its writer has exited
 * would never report its end.
 */
function ownInput(): Readable | undefined {
  const file = "/proc/self/fd/0";
  if (!orUndefined(() => readlinkSync(file))?.startsWith("pipe:")) return undefined;
  const fd = orUndefined(() => openSync(file, constants.O_RDONLY | constants.O_NONBLOCK));
  if (fd === undefined) return undefined;
  // Like Node's own stdin, it reads nothing until it has a consumer.
  const options = { fd, readable: true, writable: false, manualStart: true };
  return new (process.getBuiltinModule("node:net").Socket)(options);
}

/** Replaces the empty stream that Node.js gives for a socket whose kind it cannot find out. */
function usableInput(usual: unknown): unknown {
  if (orUndefined(() => fstatSync(0, { bigint: true }))?.isSocket() !== true) return usual;
  return usual instanceof process.getBuiltinModule("node:net").Socket ? usual : new RelayedInput();
}

class SharedPipe extends Writable {
  readonly fd: number;
  readonly #isPipe: boolean;
  /** The private, non-blocking descriptor of the pipe or terminal. */
  #own: number | undefined;
  /** Waits for room in that pipe; made when it is first full. */
  #waiting: Writable | undefined;
  /**
   * Bytes that can still be written synchronously without a private descriptor, even if nobody
   * reads. A server does not count on them: its predecessor may have filled the same socket.
   */
  #room = roomBytes;

  constructor(fd: number, kind: "pipe" | "socket" | "terminal") {
    super();
    this.fd = fd;
    this.#isPipe = kind === "pipe";
    const mode = constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY;
    if (kind !== "socket") this.#own = orUndefined(() => openSync(`/proc/self/fd/${fd}`, mode));
  }

  override _writev(parts: { chunk: Buffer }[], done: Done): void {
    this._write(Buffer.concat(parts.map(({ chunk }) => chunk)), "buffer", done);
  }

  override _write(bytes: Buffer, _: unknown, callback: Done): void {
    // Ignore errors on stderr: they would end the stream, but the reader of a log may come back.
    const done: Done = this.fd === 2 ? () => callback() : callback;
    this.#room -= Math.max(bytes.length, writeBytesMin);
    // A socket that fails closes its descriptor.
    if (this.#waiting?.destroyed) this.#own = undefined;
    const fd = this.#own ?? (this.#room >= 0 && !serverOutputs.has(this) ? this.fd : undefined);
    let rest = bytes;
    try {
      if (fd !== undefined) rest = bytes.subarray(writeSync(fd, bytes));
    } catch (error) {
      if (!isFull(error)) {
        done(error as Error);
        return;
      }
    }
    if (rest.length === 0) done();
    else if (this.#own === undefined || !this.#isPipe) this.#writeInThread(rest, done);
    else this.#whenThereIsRoom(this.#own).write(rest, done);
  }

  /**
   * Writes the buffered output at `process.exit`, which waits for a write in the thread pool but
   * drops those queued behind it.
   */
  flush(exitCode: number): void {
    // What the other listeners of the exit write must go out at once, also in a server.
    serverOutputs.delete(this);
    this.#room = Number.POSITIVE_INFINITY;
    if (this.writableLength === 0 || (this.#own !== undefined && this.#isPipe)) return;
    // The writes below may block forever and no JavaScript handler can run, so let signals kill the
    // process.
    for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.removeAllListeners(name);
    if (this.destroyed) return;
    if (exitCode === exitCodes.interrupted) process.kill(process.pid, "SIGINT");
    if (exitCode === exitCodes.terminated) process.kill(process.pid, "SIGTERM");
    const { writableBuffer = [] } = this as { writableBuffer?: { chunk: Buffer }[] };
    for (const { chunk } of writableBuffer) orUndefined(() => writeSync(this.fd, chunk));
  }

  #whenThereIsRoom(fd: number): Writable {
    const { Socket } = process.getBuiltinModule("node:net");
    this.#waiting ??= new Socket({ fd, readable: false }).on("error", () => {});
    return this.#waiting;
  }

  #writeInThread(bytes: Buffer, done: Done): void {
    write(this.fd, bytes, (error, written) => {
      if (isFull(error)) setTimeout(() => this.#writeInThread(bytes, done), retryMs);
      else if (error !== null || written === bytes.length) done(error);
      else this.#writeInThread(bytes.subarray(written), done);
    });
  }
}

function isFull(error: unknown): boolean {
  return (error as NodeJS.ErrnoException | null)?.code === "EAGAIN";
}
