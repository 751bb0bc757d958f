/** Starts `lock-contender.ts`, to find out whether a directory's locks exclude other processes. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { programFile } from "../common/worker-thread.ts";
import type { ContenderRequest, ContenderResponse, ContenderValue } from "./lock-contender.ts";

/** Milliseconds within which the other process has to respond, its start included. */
const responseMsMax = 15_000;

/** The other process: started by the first request, and killed at the end. */
export class Contender {
  #child: ChildProcess | undefined;

  async call(request: ContenderRequest): Promise<ContenderValue> {
    this.#child ??= fork(programFile("lock-contender", import.meta.url), {
      stdio: ["ignore", "ignore", "ignore", "ipc"],
      execArgv: ["--no-warnings"],
    });
    const signal = AbortSignal.timeout(responseMsMax);
    const responded = once(this.#child, "message", { signal });
    const ended = once(this.#child, "exit", { signal }).then(() => {
      throw new Error("the second process ended by itself");
    });
    ended.catch(() => {});
    this.#child.send(request);
    const [response] = (await Promise.race([responded, ended])) as [ContenderResponse];
    if ("error" in response) throw new Error(`in a second process: ${response.error}`);
    return response.value;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const child = this.#child;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const ended = once(child, "exit");
    child.kill("SIGKILL");
    await ended;
  }
}
