/** `--keep-stderr`: passes a command's stderr on to ours, and remembers its end. */
import { execFile } from "node:child_process";
import { closeSync, constants, createWriteStream, openSync, rmSync } from "node:fs";
import { Socket } from "node:net";
import type { Writable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { promisify } from "node:util";
import { failure } from "../../api/errors.ts";

/** Far more bytes than are stored, so that a URL is masked before it is cut. */
const tailBytesMax = 64 * 1024;

/** The first word of a tail that has lost its beginning may be the second half of a password. */
const cutWord = /^\S{0,8192}/;

/**
 * Our stderr, for all commands of a worker together. `process.stderr` would block the event loop,
 * and so all renewals, while a terminal is paused.
 */
export function ownStderr(): Writable {
  if (!process.stderr.isTTY) return process.stderr;
  return createWriteStream("", { fd: 2, autoClose: false }).on("error", () => {});
}

/**
 * A named pipe, because the pipes of Node.js are sockets: with one of those, a script's
 * `echo failed >/dev/stderr` would fail on Linux.
 */
export class StderrPipe {
  /** The command's end of the pipe. */
  readonly fd: number;
  readonly #reader: Socket;
  readonly #target: Writable;
  #tail = Buffer.alloc(0);
  /** True while the pipe is emptied, however slow our own stderr is. */
  #isEmptying = false;
  /** Resolves when our stderr has taken, or refused, all that was read so far. */
  #written: Promise<unknown> = Promise.resolve();

  private constructor(file: string, target: Writable) {
    this.#target = target;
    const fd = openSync(file, constants.O_RDONLY | constants.O_NONBLOCK);
    this.fd = openSync(file, constants.O_WRONLY);
    this.#reader = new Socket({ fd, writable: false });
    this.#reader.on("data", (bytes: Buffer) => this.#pass(bytes)).on("error", () => {});
  }

  /** @param file a name for the pipe, used only until it is open @throws command_not_started */
  static async open(file: string, target: Writable): Promise<StderrPipe> {
    try {
      await promisify(execFile)("mkfifo", ["-m", "600", "--", file]);
      return new StderrPipe(file, target);
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).syscall !== "spawn mkfifo") throw cause;
      if ((cause as NodeJS.ErrnoException).code !== "ENOENT") throw cause;
      throw failure("command_not_started", "mkfifo: not found; --keep-stderr needs it", { cause });
    } finally {
      rmSync(file, { force: true });
    }
  }

  get written(): Promise<unknown> {
    return this.#written;
  }

  /**
   * Call this once, after the command has ended. It does not wait for the end of the pipe, which a
   * daemon may hold open; what that writes is still passed on while the worker runs.
   * @returns the end of what the command has written
   */
  async end(): Promise<string> {
    closeSync(this.fd);
    this.#isEmptying = true;
    this.#reader.resume();
    // Between two turns, the event loop reads all that a pipe holds.
    await setImmediate();
    await setImmediate();
    this.#isEmptying = false;
    this.#reader.unref();
    const text = this.#tail.toString();
    return this.#tail.length < tailBytesMax ? text : text.replace(cutWord, "");
  }

  #pass(bytes: Buffer): void {
    this.#tail = Buffer.concat([this.#tail, bytes]).subarray(-tailBytesMax);
    // The command waits for a slow reader of our stderr, as it does without this pipe.
    if (!this.#isEmptying) this.#reader.pause();
    const written = new Promise((done) => this.#target.write(bytes, done));
    this.#written = written.then(() => this.#reader.resume());
  }
}
