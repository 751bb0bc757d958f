/**
 * The log's requests to its blob store. Transient failures are retried, and the time in each
 * response corrects the log's clock.
 */
import { StoreFailure } from "../../../../ports/store.ts";
import {
  type BlobBody,
  type BlobPage,
  type ByteRange,
  type Condition,
  type Created,
  deleteNamesMax,
  type Got,
  type NotCreated,
  type Tail,
} from "../blobs/blobs.ts";
import { LogClock } from "./log-clock.ts";
import { framePrefix } from "./log-objects.ts";
import type { LogPorts } from "./log-ports.ts";

/** When to stop retrying a request. */
export interface RequestOptions {
  readonly signal?: AbortSignal | undefined;
  /** Fewer attempts than the retry policy allows. */
  readonly attempts?: number;
  /** Called when the service says that it is busy. If given, `attempts` then no longer holds. */
  readonly onBusy?: () => void;
  /** For `get`: checked with the read. */
  readonly check?: Condition | undefined;
}

/** Bytes of a large object that one request reads. */
const rangeBytes = 4 * 1024 * 1024;

function isTransient(error: unknown): error is StoreFailure {
  return error instanceof StoreFailure && error.kind === "unavailable";
}

export class LogRequests {
  readonly ports: LogPorts;
  readonly clock: LogClock;
  /** Why a request is being retried; for the error of a caller that stops waiting for it. */
  lastFailure: string | undefined;
  /** When a read last showed that another writer had the turn, by the monotonic clock. */
  turnSeenMs = -Infinity;

  constructor(ports: LogPorts) {
    this.ports = ports;
    this.clock = ports.kept?.clock ?? new LogClock(ports.machine);
    if (ports.kept !== undefined) ports.kept.clock = this.clock;
  }

  /** An object's name in messages. */
  labelOf(name: string): string {
    return `${this.ports.blobs.label}/${name}`;
  }

  /** The signal aborts with `outer`, or with the failure `text` when the timer fires. */
  deadline(delayMs: number, text: string, outer?: AbortSignal) {
    const timeout = new AbortController();
    const timer = this.clock.schedule(delayMs, () =>
      timeout.abort(new StoreFailure("unavailable", text)),
    );
    const signal: AbortSignal = outer ? AbortSignal.any([outer, timeout.signal]) : timeout.signal;
    return { timer, signal };
  }

  /** One attempt. */
  async create(
    name: string,
    body: BlobBody,
    signal?: AbortSignal,
    when?: Condition,
  ): Promise<Created> {
    const sentUpMs = this.clock.upMs();
    const created = await this.ports.blobs.create(name, body, signal, when);
    if (created.made) this.clock.observeStoreTime(created.at, sentUpMs);
    return created;
  }

  /**
   * Creates an object unless it exists. Only for names whose content is the same for every writer.
   * @throws StoreFailure; "outdated" if the condition does not hold
   */
  ensure(name: string, body: BlobBody, signal?: AbortSignal, when?: Condition): Promise<void> {
    return this.withRetries("create", name, { signal }, async () => {
      const created = await this.create(name, body, signal, when);
      if (created.made) return;
      if (created.isRefused) throw this.notCreatedError(name, created);
      const { blob } = await this.get(name, { from: 0, length: 1 }, { signal, attempts: 1 });
      if (blob === undefined || !(await this.confirm({ present: [name] }, signal)))
        throw this.notCreatedError(name, created);
    });
  }

  /** One attempt at `Blobs.confirm`. On a service without it, all that can be read is durable. */
  async confirm(condition: Condition, signal?: AbortSignal): Promise<boolean> {
    return (await this.ports.blobs.confirm?.(condition, signal)) ?? true;
  }

  notCreatedError(name: string, created: Omit<NotCreated, "made">): StoreFailure {
    const { why, retryAfterMs, isRefused } = created;
    const text = `${this.labelOf(name)} could not be written: ${why}`;
    return new StoreFailure(isRefused ? "outdated" : "unavailable", text, { retryAfterMs });
  }

  /** The error for a missing object that the log needs. */
  missingError(name: string): StoreFailure {
    const store = this.ports.blobs.label;
    const deleter = store.startsWith("postgres:")
      ? "has deleted rows"
      : "deletes objects here, perhaps a lifecycle rule";
    const why = `this is an incomplete copy of a store, or something other than lockd ${deleter}`;
    const hint = store.startsWith("disk:") ? "; NFS needs lookupcache=positive" : "";
    const label = this.labelOf(name);
    return new StoreFailure("corrupt", `${label} is missing or was replaced: ${why}${hint}`);
  }

  get(name: string, range: ByteRange | undefined, requestOptions: RequestOptions): Promise<Got> {
    const { blobs } = this.ports;
    return this.#observingClock("get", name, requestOptions, () =>
      blobs.get(name, range, requestOptions.signal, requestOptions.check),
    );
  }

  /** `read` is a request of `Turns`. */
  async tail(
    name: string,
    requestOptions: RequestOptions,
    read: () => Promise<Tail>,
  ): Promise<readonly Got[]> {
    const { frames, isTurnTaken } = await this.#observingClock("get", name, requestOptions, read);
    if (isTurnTaken) this.turnSeenMs = this.clock.monotonicMs();
    return frames;
  }

  /** Bytes `from` to `to` of an object, read one range ahead. @throws `gone()` */
  async *read(
    name: string,
    { from, to, gone }: { readonly from: number; readonly to: number; gone(): Error },
    signal?: AbortSignal,
  ): AsyncGenerator<Buffer> {
    const getRange = (at: number): Promise<Got> | undefined => {
      if (at >= to) return undefined;
      const reading = this.get(
        name,
        { from: at, length: Math.min(rangeBytes, to - at) },
        { signal },
      );
      // The reader may stop before it gets here.
      reading.catch(() => {});
      return reading;
    };
    for (let at = from, next = getRange(at); next !== undefined;) {
      const { blob } = await next;
      if (blob === undefined || blob.bytes.length === 0) throw gone();
      at += blob.bytes.length;
      next = getRange(at);
      yield blob.bytes;
    }
  }

  async *pages(
    prefix: string,
    requestOptions: RequestOptions,
    after?: string,
  ): AsyncGenerator<BlobPage> {
    const { blobs } = this.ports;
    let next: string | undefined;
    do {
      const list = (): Promise<BlobPage> => blobs.list(prefix, next, requestOptions.signal, after);
      const page = await this.#observingClock("list", prefix, requestOptions, list);
      yield page;
      next = page.next;
    } while (next !== undefined);
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    for (let at = 0; at < names.length; at += deleteNamesMax) {
      const some = names.slice(at, at + deleteNamesMax);
      const call = (): Promise<void> => this.ports.blobs.delete(some, signal);
      await this.withRetries("delete", some[0] ?? "", { signal }, call);
    }
  }

  /** Retries `call` while it fails with "unavailable". @throws the signal's reason */
  async withRetries<T>(
    operation: string,
    name: string,
    { signal, attempts = Infinity, onBusy }: RequestOptions,
    call: () => Promise<T>,
  ): Promise<T> {
    const { retry, telemetry, random } = this.ports;
    let attemptsMax = Math.min(attempts, retry.attempts);
    for (let attempt = 1; ; attempt += 1) {
      signal?.throwIfAborted();
      let retryAfterMs = 0;
      try {
        const result = await call();
        this.lastFailure = undefined;
        return result;
      } catch (error) {
        signal?.throwIfAborted();
        if (!isTransient(error)) throw error;
        this.lastFailure = error.message;
        if (onBusy !== undefined && error.retryAfterMs !== undefined) {
          attemptsMax = retry.attempts;
          onBusy();
        }
        if (attempt >= attemptsMax) throw error;
        retryAfterMs = Math.min(error.retryAfterMs ?? 0, retry.maxDelayMs);
        const fields = { operation, name, attempt, max_attempts: attemptsMax };
        telemetry.warn("storage.backend.core", "storage transient error", {
          ...fields,
          error: error.message,
        });
        this.ports.onRetry?.(operation);
      }
      const delayMs = retry.baseDelayMs * retry.multiplier ** (attempt - 1);
      const jitter = 0.5 + random.fraction() / 2;
      const pauseMs = Math.max(retryAfterMs, Math.min(delayMs, retry.maxDelayMs) * jitter);
      await this.ports.pause(pauseMs, signal);
    }
  }

  #observingClock<Result extends { readonly at: number }>(
    verb: string,
    name: string,
    requestOptions: RequestOptions,
    call: () => Promise<Result>,
  ): Promise<Result> {
    const { outages, blobs } = this.ports;
    return this.withRetries(verb, name, requestOptions, async () => {
      const sentUpMs = this.clock.upMs();
      // A request to a hung mount fails too late for the warning.
      if (blobs.label.startsWith("disk:") && name.startsWith(framePrefix))
        outages?.suspect(blobs.label, "its file system does not respond");
      try {
        const result = await call();
        outages?.responded(blobs.label);
        this.clock.observeStoreTime(result.at, sentUpMs);
        return result;
      } catch (error) {
        // Any other error reaches the caller at once.
        if (isTransient(error)) outages?.suspect(blobs.label, error.message);
        else outages?.cancel();
        throw error;
      }
    });
  }
}
