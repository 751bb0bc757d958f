/** The log's requests to its store: repeated after failures that may pass, and read as a clock. */
import { StoreFailure } from "../../engine/ports/store.ts";
import {
  type BlobBody,
  type BlobPage,
  type ByteRange,
  type Created,
  deleteNamesMax,
  type Got,
  type NotMade,
} from "../blobs/blobs.ts";
import { LogClock } from "./log-clock.ts";
import type { LogPorts } from "./log-ports.ts";

/** How long one request is kept up. */
export interface Patience {
  readonly signal?: AbortSignal | undefined;
  /** Fewer attempts than the retry policy allows. */
  readonly attempts?: number;
  /** Called when the service says that it is busy. If given, `attempts` then no longer holds. */
  readonly onBusy?: () => void;
}

/** Bytes of a large object that one request reads. */
const rangeBytes = 4 * 1024 * 1024;

export class LogRequests {
  readonly ports: LogPorts;
  readonly clock: LogClock;
  /** Why a request is being repeated, for those who give up waiting for it. */
  lastFailure: string | undefined;

  constructor(ports: LogPorts) {
    this.ports = ports;
    this.clock = new LogClock(ports.machine);
  }

  /** An object's name in messages. */
  place(name: string): string {
    return `${this.ports.blobs.label}/${name}`;
  }

  /** The signal aborts with `outer`, or with the failure `text` when the timer fires. */
  deadline(delayMs: number, text: string, outer?: AbortSignal) {
    const late = new AbortController();
    const timer = this.clock.schedule(delayMs, () =>
      late.abort(new StoreFailure("unavailable", text)),
    );
    const signal: AbortSignal = outer ? AbortSignal.any([outer, late.signal]) : late.signal;
    return { timer, signal };
  }

  /** One attempt. */
  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    const sentUpMs = this.clock.upMs();
    const created = await this.ports.blobs.create(name, body, signal);
    if (created.made) this.clock.heard(created.at, sentUpMs);
    return created;
  }

  /** For names that always get the same content: whoever created it, it is there afterwards. */
  ensure(name: string, body: BlobBody, signal?: AbortSignal): Promise<void> {
    return this.repeated("create", name, { signal }, async () => {
      const created = await this.create(name, body, signal);
      if (created.made) return;
      const { blob } = await this.get(name, { from: 0, length: 1 }, { signal, attempts: 1 });
      if (blob === undefined) throw this.notMade(name, created);
    });
  }

  notMade(name: string, { why, retryAfterMs }: Omit<NotMade, "made">): StoreFailure {
    const text = `${this.place(name)} could not be written: ${why}`;
    return new StoreFailure("unavailable", text, { retryAfterMs });
  }

  get(name: string, range: ByteRange | undefined, patience: Patience): Promise<Got> {
    const { blobs } = this.ports;
    return this.#timed("get", name, patience, () => blobs.get(name, range, patience.signal));
  }

  /** Bytes `from` to `to` of an object, with the next range on its way. @throws `gone()` */
  async *read(
    name: string,
    { from, to, gone }: { readonly from: number; readonly to: number; gone(): Error },
    signal?: AbortSignal,
  ): AsyncGenerator<Buffer> {
    const ask = (at: number): Promise<Got> | undefined => {
      if (at >= to) return undefined;
      const got = this.get(name, { from: at, length: Math.min(rangeBytes, to - at) }, { signal });
      // The reader may stop before it gets here.
      got.catch(() => {});
      return got;
    };
    for (let at = from, next = ask(at); next !== undefined; ) {
      const { blob } = await next;
      if (blob === undefined || blob.bytes.length === 0) throw gone();
      at += blob.bytes.length;
      next = ask(at);
      yield blob.bytes;
    }
  }

  async *pages(prefix: string, patience: Patience, after?: string): AsyncGenerator<BlobPage> {
    const { blobs } = this.ports;
    let next: string | undefined;
    do {
      const list = (): Promise<BlobPage> => blobs.list(prefix, next, patience.signal, after);
      const page = await this.#timed("list", prefix, patience, list);
      yield page;
      next = page.next;
    } while (next !== undefined);
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    for (let at = 0; at < names.length; at += deleteNamesMax) {
      const some = names.slice(at, at + deleteNamesMax);
      const call = (): Promise<void> => this.ports.blobs.delete(some, signal);
      await this.repeated("delete", some[0] ?? "", { signal }, call);
    }
  }

  /** Calls again while `call` fails with "unavailable". @throws the signal's reason */
  async repeated<T>(
    operation: string,
    name: string,
    { signal, attempts = Infinity, onBusy }: Patience,
    call: () => Promise<T>,
  ): Promise<T> {
    const { retry, telemetry, random } = this.ports;
    let attemptsMax = Math.min(attempts, retry.attempts);
    for (let attempt = 1; ; attempt += 1) {
      signal?.throwIfAborted();
      let askedMs = 0;
      try {
        const answer = await call();
        this.lastFailure = undefined;
        return answer;
      } catch (error) {
        signal?.throwIfAborted();
        const mayPass = error instanceof StoreFailure && error.kind === "unavailable";
        if (!mayPass) throw error;
        this.lastFailure = error.message;
        if (onBusy !== undefined && error.retryAfterMs !== undefined) {
          attemptsMax = retry.attempts;
          onBusy();
        }
        if (attempt >= attemptsMax) throw error;
        askedMs = Math.min(error.retryAfterMs ?? 0, retry.maxDelayMs);
        const fields = { operation, name, attempt, max_attempts: attemptsMax };
        telemetry.warn("storage.backend.core", "storage transient error", {
          ...fields,
          error: error.message,
        });
        this.ports.onRetry?.(operation);
      }
      const delayMs = retry.baseDelayMs * retry.multiplier ** (attempt - 1);
      const jitter = 0.5 + random.fraction() / 2;
      const pauseMs = Math.max(askedMs, Math.min(delayMs, retry.maxDelayMs) * jitter);
      await this.ports.pause(pauseMs, signal);
    }
  }

  #timed<Answer extends { readonly at: number }>(
    verb: string,
    name: string,
    patience: Patience,
    call: () => Promise<Answer>,
  ): Promise<Answer> {
    return this.repeated(verb, name, patience, async () => {
      const sentUpMs = this.clock.upMs();
      const answer = await call();
      this.clock.heard(answer.at, sentUpMs);
      return answer;
    });
  }
}
