import { type RunningProcess, Sandbox } from "./sandbox.ts";

export const transports = ["inline", "over HTTP"] as const;

/** A sandbox whose commands use its store either inline or through a server. */
export class ConnectedSandbox extends Sandbox {
  #server: (RunningProcess & { readonly url: string }) | undefined;

  static async open(transport: (typeof transports)[number]): Promise<ConnectedSandbox> {
    const sandbox = new ConnectedSandbox();
    if (transport === "over HTTP") sandbox.#server = await sandbox.serve(["--drain-grace", "0s"]);
    return sandbox;
  }

  /** The flags that say where the store is. */
  get storeFlags(): readonly string[] {
    return this.#server === undefined ? ["--inline"] : ["-s", this.#server.url];
  }

  /** Runs a command and returns its output. */
  async lockd(...words: readonly string[]): Promise<string> {
    const { stdout } = await this.run([...words, ...this.storeFlags], { env: this.pathEnv() });
    return stdout;
  }

  /** Dequeues all messages of a queue and returns their payloads. */
  async drainQueue(queue: string): Promise<string[]> {
    const words = [
      "work",
      queue,
      "--idle-exit",
      "0",
      ...this.storeFlags,
      "--",
      "sh",
      "-c",
      "cat; echo",
    ];
    return (await this.run(words)).stdout.split("\n").slice(0, -1).sort();
  }

  async close(): Promise<void> {
    this.#server?.child.kill("SIGTERM");
    await this.#server?.ended;
    this.remove();
  }
}
