/**
 * The standard streams on a pipe or socket. Node.js makes those non-blocking, for every
 * process that shares them: the next write of another program to a full pipe then fails, and its
 * output is cut. Blocking writes will not do either, since a slow reader would hold up renewals,
 * requests and signals. So the mode is left alone: on Linux a pipe is opened once more, with a mode
 * of its own, and elsewhere a write that may block is left to a thread.
 */
import { constants, fstatSync, openSync, readlinkSync, write, writeSync } from "node:fs";
import { type Readable, Writable } from "node:stream";
import { exitCodes } from "../../api/error-registry.ts";
import { orUndefined } from "../../api/or-undefined.ts";

/** Bytes that fit into any empty pipe or socket, and what the shortest write takes of them. */
const roomBytes = 16_384;
const writeBytesMin = 1_024;

/** Milliseconds before the next attempt, when somebody else has made a full pipe non-blocking. */
const retryMs = 2;

type Done = (error?: Error | null) => void;

/** Call this before anything touches one of the streams. */
export function leavePipesBlocking(): void {
  for (const [at, name] of ["stdout", "stderr"].entries()) {
    const stats = orUndefined(() => fstatSync(at + 1));
    if (stats === undefined || !(stats.isFIFO() || stats.isSocket())) continue;
    const value = new SharedPipe(at + 1, stats.isFIFO());
    Object.defineProperty(process, name, { value, configurable: true, enumerable: true });
    process.prependListener("exit", (code) => value.flush(code));
  }
  const usual = Object.getOwnPropertyDescriptor(process, "stdin")?.get;
  let input: unknown;
  const get = (): unknown => {
    input ??= ownInput() ?? usual?.call(process);
    return input;
  };
  Object.defineProperty(process, "stdin", { get, configurable: true, enumerable: true });
}

/** Not for a named pipe: opened after its writer has left, that would never report its end. */
function ownInput(): Readable | undefined {
  const file = "/proc/self/fd/0";
  if (!orUndefined(() => readlinkSync(file))?.startsWith("pipe:")) return undefined;
  const fd = orUndefined(() => openSync(file, constants.O_RDONLY | constants.O_NONBLOCK));
  if (fd === undefined) return undefined;
  // As Node.js opens its own: nothing is read until somebody asks.
  const options = { fd, readable: true, writable: false, manualStart: true };
  return new (process.getBuiltinModule("node:net").Socket)(options);
}

class SharedPipe extends Writable {
  readonly fd: number;
  /** The pipe opened once more, non-blocking. */
  #own: number | undefined;
  /** Waits for room in that pipe; made when it is first full. */
  #waiting: Writable | undefined;
  /** Without such a pipe, output is written at once for as long as it fits even if nobody reads. */
  #room = roomBytes;

  constructor(fd: number, isPipe: boolean) {
    super();
    this.fd = fd;
    const mode = constants.O_WRONLY | constants.O_NONBLOCK;
    this.#own = isPipe ? orUndefined(() => openSync(`/proc/self/fd/${fd}`, mode)) : undefined;
  }

  override _writev(parts: { chunk: Buffer }[], done: Done): void {
    this._write(Buffer.concat(parts.map(({ chunk }) => chunk)), "buffer", done);
  }

  override _write(bytes: Buffer, _: unknown, told: Done): void {
    // An error would end the stream, but the reader of a log may come back.
    const done: Done = this.fd === 2 ? () => told() : told;
    this.#room -= Math.max(bytes.length, writeBytesMin);
    // A socket that fails closes its descriptor.
    if (this.#waiting?.destroyed) this.#own = undefined;
    const fd = this.#own ?? (this.#room >= 0 ? this.fd : undefined);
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
    else if (this.#own === undefined) this.#writeInThread(rest, done);
    else this.#whenThereIsRoom(this.#own).write(rest, done);
  }

  /** At `process.exit`, which waits for a thread's write but drops what is queued behind it. */
  flush(exitCode: number): void {
    this.#room = Number.POSITIVE_INFINITY;
    if (this.writableLength === 0 || this.#own !== undefined) return;
    // The reader may never come, and no handler can run from now on.
    for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.removeAllListeners(name);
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
