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
import { type LogFaults, lagMsMax, leaseMs, shortTimes } from "./log-faults.ts";

/**
 * A machine's connection to the store. While it crawls, each request nearly makes a handle stale.
 */
export interface StoreLink {
  state: "works" | "cut" | "crawls";
  /** Called as an object is sent. */
  onCreate?: () => void;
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

interface Request<Result> {
  readonly verb: "create" | "get" | "list" | "delete";
  readonly name: string;
  readonly signal: AbortSignal | undefined;
  readonly uploadMs?: number;
  land(): Result;
}

const requestFaults = ["throttled", "request-lost", "lands-late", "answer-lost"] as const;

export class SimBlobs implements Blobs {
  readonly label = "sim://log";
  readonly #dependencies: SimBlobsDependencies;
  readonly #life: number;
  readonly confirm?: NonNullable<Blobs["confirm"]>;

  constructor(dependencies: SimBlobsDependencies) {
    this.#dependencies = dependencies;
    this.#life = dependencies.process.life;
    const { bucket } = dependencies;
    if (!bucket.failsOver) return;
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
    const land = (): Created => {
      if (bucket.holds(when) === false) return { made: false, why: "refused", isRefused: true };
      const made = bucket.create(name, bytes, uploadMs);
      note(`${made ? "created" : "found taken"} ${name}`);
      return made ? { made, at: bucket.clock() } : { made, why: "412" };
    };
    this.#dependencies.link.onCreate?.();
    const sending = this.#send({ verb: "create", name, signal, uploadMs, land });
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

  list(prefix: string, next?: string, signal?: AbortSignal): Promise<BlobPage> {
    const { bucket, faults, rng, note } = this.#dependencies;
    const lagMs = faults.strikes("listing-lags") ? rng.between(0, lagMsMax) : 0;
    const land = (): BlobPage => {
      note(`listed ${prefix}`);
      return bucket.list(prefix, next, lagMs);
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
  #send<Result>({ verb, name, signal, uploadMs = 0, land }: Request<Result>): Promise<Result> {
    const { bucket, scheduler, process, link, faults, rng, note } = this.#dependencies;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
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
      const fault =
        link.state === "cut" ? "cut" : requestFaults.find((kind) => faults.strikes(kind));
      if (fault === undefined) {
        const crawlMs = link.state === "crawls" ? rng.between(0.6, 0.95) * shortTimes.trustMs : 0;
        bucket.arrive(crawlMs + uploadMs + this.#tripMs("request-slow"), () => {
          const result = land();
          reply(this.#tripMs("answer-slow"), () => resolve(result));
        });
        return;
      }
      note(`${fault}: ${verb} ${name}`);
      const changes = verb === "create" || verb === "delete";
      if (changes && fault === "answer-lost") bucket.arrive(uploadMs + rng.between(1, 20), land);
      if (changes && fault === "lands-late") bucket.arriveLate(name, this.#anyTimeMs(), land);
      const waitMs = fault === "throttled" ? 20 : rng.pick([30, 500, 3_000]);
      reply(waitMs, () => reject(new StoreFailure("unavailable", `${name}: ${fault}`)));
    });
  }

  #tripMs(slow: "request-slow" | "answer-slow"): number {
    const { faults, rng } = this.#dependencies;
    if (!faults.strikes(slow)) return rng.between(1, 20);
    return rng.between(0, rng.pick([1_000, 4_000, 1.5 * leaseMs]));
  }

  #anyTimeMs(): number {
    const { rng } = this.#dependencies;
    return rng.between(0, rng.pick([200, leaseMs, 3 * shortTimes.keepMs]));
  }
}
