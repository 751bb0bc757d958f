/** Requests to a worker thread and their responses; for the checkpointer and the index. */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { MessagePort, Worker } from "node:worker_threads";
import { storeFailureOf } from "../../platform/files/sqlite-failure.ts";
import { StoreFailure, type StoreFailureKind } from "../../ports/store.ts";

const keptFlag = /^--(permission|allow-(fs-|addons|worker|net)|no-warnings|disable-warning)/;

interface RequestMessage {
  readonly id: number;
  readonly request: unknown;
}

type ResponseMessage =
  | { readonly id: number; readonly value: unknown }
  | { readonly id: number; readonly why: StoreFailureKind; readonly message: string };

/** The part of `Worker` that is used; an in-thread message channel can stand in for it. */
export interface ThreadPort extends Pick<Worker, "postMessage" | "ref" | "unref"> {
  on(event: "message", listener: (message: ResponseMessage) => void): unknown;
  terminate(): unknown;
}

/**
 * The worker's side: responds to each request with the result or the error of `perform`. A request
 * starts when the previous one has ended, unless `skipsQueue` says that it need not wait.
 */
export function serveRequests<R>(
  port: MessagePort,
  label: string,
  perform: (request: R) => unknown,
  skipsQueue: (request: R) => boolean = () => false,
): void {
  const respond = async ({ id, request }: RequestMessage): Promise<void> => {
    try {
      port.postMessage({ id, value: await perform(request as R) });
    } catch (error) {
      const { kind, message } = storeFailureOf(error, label);
      port.postMessage({ id, why: kind, message });
    }
  };
  let last: Promise<void> = Promise.resolve();
  port.on("message", (message: RequestMessage) => {
    if (skipsQueue(message.request as R)) void respond(message);
    else last = last.then(() => respond(message));
  });
}

/**
 * Starts a thread on the first request, and a new one on the next request after it died. The thread
 * keeps the process alive only while a response is pending: a caller that closes a store may be
 * waiting for nothing else, and the process would otherwise exit.
 */
export class WorkerClient<R> {
  readonly #open: (onDeath: (reason: string) => void) => ThreadPort;
  readonly #deathError: (reason: string) => StoreFailure;
  readonly #waiting = new Map<number, PromiseWithResolvers<unknown>>();
  #port: ThreadPort | undefined;
  #requests = 0;

  /** `deathError` creates the error for requests whose thread died. */
  constructor(
    open: (onDeath: (reason: string) => void) => ThreadPort,
    deathError: (reason: string) => StoreFailure,
  ) {
    this.#open = open;
    this.#deathError = deathError;
  }

  /** @throws StoreFailure */
  async call(request: R, transfer: ArrayBuffer[] = []): Promise<unknown> {
    this.#port ??= this.#start();
    this.#port.ref();
    this.#requests += 1;
    const waiting = Promise.withResolvers<unknown>();
    this.#waiting.set(this.#requests, waiting);
    this.#port.postMessage({ id: this.#requests, request } satisfies RequestMessage, transfer);
    return waiting.promise;
  }

  /** Ends the thread, if there is one, after a last request. */
  async stop(last: R): Promise<void> {
    const port = this.#port;
    if (port === undefined) return;
    await this.call(last).catch(() => undefined);
    this.#port = undefined;
    await port.terminate();
  }

  #start(): ThreadPort {
    const port = this.#open((reason) => {
      if (this.#port !== port) return;
      this.#port = undefined;
      for (const { reject } of this.#waiting.values()) reject(this.#deathError(reason));
      this.#waiting.clear();
    });
    port.on("message", (response) => {
      const waiting = this.#waiting.get(response.id);
      this.#waiting.delete(response.id);
      if (this.#waiting.size === 0) port.unref();
      if ("why" in response) waiting?.reject(new StoreFailure(response.why, response.message));
      else waiting?.resolve(response.value);
    });
    return port;
  }
}

/**
 * The program's flags, such as a preload or --input-type, may not work in a thread. It keeps only
 * those of the permission model, which it would otherwise escape, and those that silence warnings.
 */
function threadFlags(): string[] {
  let isKept = false;
  return process.execArgv.filter((word) => {
    // Any other word is the value of the flag before it.
    if (word.startsWith("-")) isKept = keptFlag.test(word);
    return isKept;
  });
}

export function openThread(
  file: URL,
  options: {
    readonly data: unknown;
    readonly heapMegabytes: number;
    /** The ports in `data`. */
    readonly transferList?: MessagePort[];
  },
  onDeath: (reason: string) => void,
): ThreadPort {
  const { data: workerData, heapMegabytes: maxOldGenerationSizeMb, transferList = [] } = options;
  const resourceLimits = { maxOldGenerationSizeMb };
  const threads = process.getBuiltinModule("node:worker_threads");
  const execArgv = threadFlags();
  const worker = new threads.Worker(file, { workerData, transferList, resourceLimits, execArgv });
  worker.on("error", (error: Error) => onDeath(error.message));
  worker.on("exit", (code) => onDeath(`it ended with code ${code}`));
  return worker;
}

/**
 * Finds the entry file of a worker or child process: next to the module in the sources, at the top
 * of the built bundle. Undefined if an application bundled lockd into a single file; a CommonJS
 * bundle does not even have a module URL.
 */
export function findProgram(name: string, moduleUrl: string | undefined): URL | undefined {
  if (moduleUrl === undefined) return undefined;
  return [`./${name}.ts`, `./${name}.js`, `../${name}.js`]
    .map((candidate) => new URL(candidate, moduleUrl))
    .find((url) => existsSync(fileURLToPath(url)));
}

/** Like `findProgram`, for a file that is required. @throws StoreFailure */
export function programFile(name: string, moduleUrl: string): URL {
  const found = findProgram(name, moduleUrl);
  if (found !== undefined) return found;
  throw new StoreFailure("failed", `${name} is missing from this installation`);
}
