/**
 * Standard input that is a socket, in a sandbox that refuses to tell its kind. Node.js presents it
 * as empty. A read in the thread pool would block the exit until the writer closes, so `cat` reads.
 */
import type { ChildProcess } from "node:child_process";
import { Readable } from "node:stream";

export class RelayedInput extends Readable {
  #relay: ChildProcess | undefined;

  override _read(): void {
    this.#relay ??= this.#start();
    this.#relay.stdout?.resume();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#relay?.kill("SIGKILL");
    done(error);
  }

  #start(): ChildProcess {
    const { spawn } = process.getBuiltinModule("node:child_process");
    const relay = spawn("cat", { stdio: ["inherit", "pipe", "ignore"] });
    process.once("exit", () => relay.kill("SIGKILL"));
    relay.stdout.on("data", (bytes) => {
      if (!this.push(bytes)) relay.stdout.pause();
    });
    relay.on("error", (error) => this.destroy(error));
    relay.on("close", (code) => {
      if (code === 0) this.push(null);
      else this.destroy(new Error("standard input could not be read to its end"));
    });
    return relay;
  }
}
