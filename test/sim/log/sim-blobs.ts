/** The blob port as one run of a process sees it: every fault of a request strikes here. */

import type {
  BlobBody,
  BlobPage,
  Blobs,
  ByteRange,
  Condition,
  Created,
  Got,
} from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import type { SimProcess } from "../process.ts";
import { wholeBody } from "../response.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";
import type { Bucket } from "./bucket.ts";
import { type LogFault, type LogFaults, lagMsMax, leaseMs, shortTimes } from "./log-faults.ts";
import { SimTurns } from "./sim-turns.ts";

/**
 * A machine's connection to the store. While it crawls, each request nearly makes a handle stale.
 */
export interface StoreLink {
  state: "works" | "cut" | "crawls";
  /** Called as an object is sent. */
  onCreate?: (name: string) => void;
  /** Called as a turn of this machine begins at the store. */
  onTurn?: () => void;
  onRequest?: () => void;
  /** Without it, each direction takes 1 to 20 ms. */
  readonly roundTripMs?: number;
  /** What the store needs to make an object durable. */
  readonly syncMs?: number;
  /** While it is true, no request is lost or slow. */
  isSpared?: boolean;
}

export interface SimBlobsDependencies {
  readonly bucket: Bucket;
  readonly scheduler: Scheduler;
  readonly process: SimProcess;
  readonly link: StoreLink;
  readonly faults: LogFaults;
  readonly rng: Rng;
  readonly note: (text: string) => void;
  /** A checkpoint's upload, which is dated from its beginning, may take longer than it is kept. */
  readonly hasEndlessUploads?: boolean | undefined;
}

export interface SimRequest<Result> {
  readonly verb: "create" | "get" | "list" | "delete" | "take" | "end";
  readonly name: string;
  readonly signal: AbortSignal | undefined;
  readonly uploadMs?: number;
  /** Called on arrival, if the store may let the request wait or refuse it. */
  waitFor?(begin: () => void, refuse: () => void): void;
  land(): Result;
}

const requestFaults = ["throttled", "request-lost", "lands-late", "answer-lost"] as const;

export class SimBlobs implements Blobs {
  readonly label = "sim://log";
  readonly #dependencies: SimBlobsDependencies;
  readonly #life: number;
  readonly confirm?: NonNullable<Blobs["confirm"]>;
  readonly turns?: SimTurns;

  constructor(dependencies: SimBlobsDependencies) {
    this.#dependencies = dependencies;
    this.#life = dependencies.process.life;
    const { bucket } = dependencies;
    if (!bucket.isDatabase) return;
    this.turns = new SimTurns(dependencies, bucket.turns, (request) => this.#send(request));
    this.confirm = (condition, signal) =>
      this.#send({ verb: "get", name: "", signal, land: () => bucket.holds(condition) === true });
  }

  async create(
    name: string,
    body: BlobBody,
    signal?: AbortSignal,
    when?: Condition,
  ): Promise<Created> {
    const { bucket, faults, rng, note, hasEndlessUploads } = this.#dependencies;
    const bytes = Buffer.from(await wholeBody(body instanceof Uint8Array ? body : body.open()));
    if (faults.strikes("refused")) throw new StoreFailure("full", "the bucket is full");
    const isSlow = !name.startsWith("log/") && faults.strikes("upload-slow");
    const isEndless = hasEndlessUploads && name.startsWith("checkpoint/");
    const uploadMs = isSlow ? rng.between(0, isEndless ? 2 * shortTimes.keepMs : lagMsMax) : 0;
    const { syncMs = 0 } = this.#dependencies.link;
    const land = (): Created => {
      if (bucket.holds(when) === false) return { made: false, why: "refused", isRefused: true };
      const made = bucket.create(name, bytes, uploadMs);
      note(`${made ? "created" : "found taken"} ${name}`);
      return made ? { made, at: bucket.clock() } : { made, why: "412" };
    };
    this.#dependencies.link.onCreate?.(name);
    const request = { verb: "create", name, signal, uploadMs: uploadMs + syncMs, land } as const;
    const sending =
      this.turns && name.startsWith("log/") ? this.turns.commit(request) : this.#send(request);
    return sending.catch((): Created => ({ made: false, why: "no answer" }));
  }

  get(name: string, range?: ByteRange, signal?: AbortSignal, check?: Condition): Promise<Got> {
    const land = (): Got => {
      const got = this.#dependencies.bucket.get(name, range);
      this.#dependencies.note(`${got.blob === undefined ? "missed" : "got"} ${name}`);
      return { ...got, holds: this.#dependencies.bucket.holds(check) };
    };
    return this.#send({ verb: "get", name, signal, land });
  }

  list(prefix: string, next?: string, signal?: AbortSignal, after?: string): Promise<BlobPage> {
    const { bucket, faults, rng, note } = this.#dependencies;
    const lagMs = faults.strikes("listing-lags") ? rng.between(0, lagMsMax) : 0;
    const land = (): BlobPage => {
      note(`listed ${prefix}`);
      return bucket.list(prefix, next ?? (bucket.listsFromName ? after : undefined), lagMs);
    };
    return this.#send({ verb: "list", name: prefix, signal, land });
  }

  /** Each name goes at its own time. */
  delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    const { bucket, faults, note } = this.#dependencies;
    const land = (): void => {
      for (const name of names) {
        const remove = (): void => {
          note(`deleted ${name}`);
          bucket.delete(name);
        };
        if (faults.strikes("lands-late")) bucket.arrive(this.#anyTimeMs(), remove);
        else remove();
      }
    };
    return this.#send({ verb: "delete", name: names[0] ?? "", signal, land });
  }

  async close(): Promise<void> {}

  /** What was sent lands whatever becomes of its sender. */
  #send<Result>(request: SimRequest<Result>): Promise<Result> {
    const { verb, name, signal, uploadMs = 0, land, waitFor = (begin) => begin() } = request;
    const { bucket, scheduler, process, link, faults, rng, note } = this.#dependencies;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      link.onRequest?.();
      const abort = (): void => reject(signal?.reason);
      signal?.addEventListener("abort", abort);
      const reply = (delayMs: number, settle: () => void): void => {
        scheduler.after(delayMs, () =>
          process.deliver(this.#life, () => {
            signal?.removeEventListener("abort", abort);
            settle();
          }),
        );
      };
      const fail = (delayMs: number, why: string): void =>
        reply(delayMs, () => reject(new StoreFailure("unavailable", `${name}: ${why}`)));
      const strikes = (kind: LogFault): boolean => !link.isSpared && faults.strikes(kind);
      const fault = link.state === "cut" ? "cut" : requestFaults.find(strikes);
      if (fault === undefined) {
        const crawlMs = link.state === "crawls" ? rng.between(0.6, 0.95) * shortTimes.trustMs : 0;
        const begin = (): void => {
          const result = land();
          reply(this.#tripMs("answer-slow"), () => resolve(result));
        };
        const refuse = (): void => fail(this.#tripMs("answer-slow"), "refused");
        bucket.arrive(crawlMs + uploadMs + this.#tripMs("request-slow"), () =>
          waitFor(begin, refuse),
        );
        return;
      }
      note(`${fault}: ${verb} ${name}`);
      const changes = verb !== "get" && verb !== "list";
      const landUnheard = (): void => waitFor(land, () => {});
      if (changes && fault === "answer-lost")
        bucket.arrive(uploadMs + rng.between(1, 20), landUnheard);
      if (changes && fault === "lands-late")
        bucket.arriveLate(name, this.#anyTimeMs(), landUnheard);
      fail(fault === "throttled" ? 20 : rng.pick([30, 500, 3_000]), fault);
    });
  }

  #tripMs(slow: "request-slow" | "answer-slow"): number {
    const { faults, link, rng } = this.#dependencies;
    if (link.roundTripMs !== undefined) return (link.roundTripMs / 2) * rng.between(0.8, 1.2);
    if (link.isSpared || !faults.strikes(slow)) return rng.between(1, 20);
    return rng.between(0, rng.pick([1_000, 4_000, 1.5 * leaseMs]));
  }

  #anyTimeMs(): number {
    const { rng } = this.#dependencies;
    return rng.between(0, rng.pick([200, leaseMs, 3 * shortTimes.keepMs]));
  }
}
