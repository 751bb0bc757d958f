import { Place, type Started } from "./lockd-process.ts";

export const carriers = ["inline", "over HTTP"] as const;

/** A place whose commands use its store either inline or through a server. */
export class ReachedPlace extends Place {
  #server: (Started & { readonly url: string }) | undefined;

  static async open(carrier: (typeof carriers)[number]): Promise<ReachedPlace> {
    const place = new ReachedPlace();
    if (carrier === "over HTTP") place.#server = await place.serve(["--drain-grace", "0s"]);
    return place;
  }

  /** The flags that say where the store is. */
  get reach(): readonly string[] {
    return this.#server === undefined ? ["--inline"] : ["-s", this.#server.url];
  }

  /** Runs a command and returns its output. */
  async lockd(...words: readonly string[]): Promise<string> {
    const { stdout } = await this.run([...words, ...this.reach], { env: this.named() });
    return stdout;
  }

  /** Dequeues all messages of a queue and returns their payloads. */
  async drained(queue: string): Promise<string[]> {
    const words = ["work", queue, "--idle-exit", "0", ...this.reach, "--", "sh", "-c", "cat; echo"];
    return (await this.run(words)).stdout.split("\n").slice(0, -1).sort();
  }

  async close(): Promise<void> {
    this.#server?.child.kill("SIGTERM");
    await this.#server?.ended;
    this.remove();
  }
}
