/** Index flushes on request, synchronous or in the background. */
import { failure, LockdTimeoutError } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { normalizeNamespace } from "../../api/names.ts";
import type { IndexFlushRequest, IndexFlushResult } from "../../api/queries.ts";
import { Pool } from "../pool.ts";
import type { EnginePorts } from "../ports/engine-ports.ts";
import { callStore } from "../store-failure.ts";
import type { NamespaceIndex } from "./candidates.ts";
import { wordOf } from "./query-request.ts";

export interface FlushDependencies extends Pick<EnginePorts, "clock" | "random" | "telemetry"> {
  readonly defaultNamespace: string;
  /** Undefined if the store has no index. */
  readonly index: () => NamespaceIndex | undefined;
}

/** Max namespaces being flushed in the background at once. */
const backgroundFlushesMax = 8;

/** Timeout of a background flush. */
const backgroundFlushMsMax = 2 * 60_000;

interface BackgroundFlush {
  readonly id: string;
  readonly abort: AbortController;
  readonly done: Promise<void>;
}

export class IndexFlushes {
  readonly #deps: FlushDependencies;
  /** By namespace; at most {@link backgroundFlushesMax}. */
  readonly #background = new Map<string, BackgroundFlush>();
  readonly #pool = new Pool({
    size: backgroundFlushesMax,
    what: "background index flushes",
    code: "index_flush_busy",
  });

  constructor(deps: FlushDependencies) {
    this.#deps = deps;
  }

  /** @throws invalid_namespace, invalid_mode, index_unavailable, index_flush_busy */
  async flush(request: IndexFlushRequest, call: LockdCall): Promise<IndexFlushResult> {
    const namespace = normalizeNamespace(request.namespace, this.#deps.defaultNamespace);
    const word = wordOf(request.mode) || "wait";
    const mode = word === "sync" ? "wait" : word;
    if (mode !== "wait" && mode !== "async") {
      throw failure("invalid_mode", `mode "${mode.slice(0, 40)}" must be wait or async`);
    }
    const index = this.#deps.index();
    if (index === undefined) {
      throw failure("index_unavailable", "this store has no index; queries scan");
    }
    let seq = 0;
    let flushId: string | undefined;
    if (mode === "async") flushId = this.#startInBackground(index, namespace, call);
    else seq = (await callStore(() => index.flush(namespace, call.signal))).seq;
    const { pending } = await callStore(() => index.status(namespace));
    const indexSeq = seq === 0 ? undefined : seq;
    return { namespace, mode, flushed: mode === "wait", pending: pending > 0, indexSeq, flushId };
  }

  /** Aborts background flushes; their documents stay pending. */
  async close(): Promise<void> {
    const running = [...this.#background.values()];
    for (const { abort } of running) abort.abort(new Error("the store is being closed"));
    await Promise.all(running.map(({ done }) => done));
  }

  /** Starts a flush unless one is running for the namespace; returns its id. */
  #startInBackground(index: NamespaceIndex, namespace: string, { caller }: LockdCall): string {
    const running = this.#background.get(namespace);
    if (running !== undefined) return running.id;
    const leave = this.#pool.take({ caller });
    const id = this.#deps.random.uuid();
    const abort = new AbortController();
    const done = this.#runInBackground(index, namespace, abort).finally(leave);
    this.#background.set(namespace, { id, abort, done });
    return id;
  }

  /** Never rejects: nobody waits for it. */
  async #runInBackground(
    index: NamespaceIndex,
    namespace: string,
    abort: AbortController,
  ): Promise<void> {
    const { clock, telemetry } = this.#deps;
    const limit = clock.schedule(backgroundFlushMsMax, () => {
      const message = `the flush took more than ${backgroundFlushMsMax} ms`;
      abort.abort(new LockdTimeoutError("timeout", message, { operation: "index flush" }));
    });
    try {
      await index.flush(namespace, abort.signal);
    } catch (error) {
      telemetry.warn("query.index", "index.flush.failed", { namespace, error: String(error) });
    } finally {
      limit.cancel();
      this.#background.delete(namespace);
    }
  }
}
