/** The blob port as one life of a process sees it: every fault of a request strikes here. */
import { StoreFailure } from "../../../src/engine/ports/store.ts";
import type {
  BlobBody,
  BlobPage,
  Blobs,
  ByteRange,
  Created,
  Got,
} from "../../../src/storage/blobs/blobs.ts";
import { wholeBody } from "../answer.ts";
import type { SimProcess } from "../process.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";
import type { Bucket } from "./bucket.ts";
import { lagMsMax, leaseMs, shortTimes, type Troubles } from "./troubles.ts";

/** A machine's way to the store. While it crawls, each request nearly uses up the trust. */
export interface StoreLink {
  state: "works" | "cut" | "crawls";
  /** Called as an object is sent. */
  onCreate?: () => void;
}

export interface SimBlobsParts {
  readonly bucket: Bucket;
  readonly scheduler: Scheduler;
  readonly process: SimProcess;
  readonly link: StoreLink;
  readonly troubles: Troubles;
  readonly rng: Rng;
  readonly note: (text: string) => void;
  /** A checkpoint's upload, which is dated from its beginning, may take longer than it is kept. */
  readonly hasEndlessUploads?: boolean | undefined;
}

interface Request<Answer> {
  readonly verb: "create" | "get" | "list" | "delete";
  readonly name: string;
  readonly signal: AbortSignal | undefined;
  readonly uploadMs?: number;
  land(): Answer;
}

const fates = ["throttled", "request-lost", "lands-late", "answer-lost"] as const;

export class SimBlobs implements Blobs {
  readonly label = "sim://log";
  readonly #parts: SimBlobsParts;
  readonly #life: number;

  constructor(parts: SimBlobsParts) {
    this.#parts = parts;
    this.#life = parts.process.life;
  }

  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    const { bucket, troubles, rng, note, hasEndlessUploads } = this.#parts;
    const bytes = Buffer.from(await wholeBody(body instanceof Uint8Array ? body : body.open()));
    if (troubles.strikes("refused")) throw new StoreFailure("full", "the bucket is full");
    const isSlow = !name.startsWith("log/") && troubles.strikes("upload-slow");
    const isEndless = hasEndlessUploads && name.startsWith("checkpoint/");
    const uploadMs = isSlow ? rng.between(0, isEndless ? 2 * shortTimes.keepMs : lagMsMax) : 0;
    const land = (): Created => {
      const made = bucket.create(name, bytes, uploadMs);
      note(`${made ? "created" : "found taken"} ${name}`);
      return made ? { made, at: bucket.clock() } : { made, why: "412" };
    };
    this.#parts.link.onCreate?.();
    const sending = this.#send({ verb: "create", name, signal, uploadMs, land });
    return sending.catch((): Created => ({ made: false, why: "no answer" }));
  }

  get(name: string, range?: ByteRange, signal?: AbortSignal): Promise<Got> {
    const land = (): Got => {
      const got = this.#parts.bucket.get(name, range);
      this.#parts.note(`${got.blob === undefined ? "missed" : "got"} ${name}`);
      return got;
    };
    return this.#send({ verb: "get", name, signal, land });
  }

  list(prefix: string, next?: string, signal?: AbortSignal): Promise<BlobPage> {
    const { bucket, troubles, rng, note } = this.#parts;
    const lagMs = troubles.strikes("listing-lags") ? rng.between(0, lagMsMax) : 0;
    const land = (): BlobPage => {
      note(`listed ${prefix}`);
      return bucket.list(prefix, next, lagMs);
    };
    return this.#send({ verb: "list", name: prefix, signal, land });
  }

  /** Each name goes at its own time. */
  delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    const { bucket, troubles, note } = this.#parts;
    const land = (): void => {
      for (const name of names) {
        const remove = (): void => {
          note(`deleted ${name}`);
          bucket.delete(name);
        };
        if (troubles.strikes("lands-late")) bucket.arrive(this.#anyTimeMs(), remove);
        else remove();
      }
    };
    return this.#send({ verb: "delete", name: names[0] ?? "", signal, land });
  }

  async close(): Promise<void> {}

  /** What was sent lands whatever becomes of its sender. */
  #send<Answer>({ verb, name, signal, uploadMs = 0, land }: Request<Answer>): Promise<Answer> {
    const { bucket, scheduler, process, link, troubles, rng, note } = this.#parts;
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
      const fate = link.state === "cut" ? "cut" : fates.find((kind) => troubles.strikes(kind));
      if (fate === undefined) {
        const crawlMs = link.state === "crawls" ? rng.between(0.6, 0.95) * shortTimes.trustMs : 0;
        bucket.arrive(crawlMs + uploadMs + this.#tripMs("request-slow"), () => {
          const answer = land();
          reply(this.#tripMs("answer-slow"), () => resolve(answer));
        });
        return;
      }
      note(`${fate}: ${verb} ${name}`);
      const changes = verb === "create" || verb === "delete";
      if (changes && fate === "answer-lost") bucket.arrive(uploadMs + rng.between(1, 20), land);
      if (changes && fate === "lands-late") bucket.straggle(name, this.#anyTimeMs(), land);
      const waitMs = fate === "throttled" ? 20 : rng.pick([30, 500, 3_000]);
      reply(waitMs, () => reject(new StoreFailure("unavailable", `${name}: ${fate}`)));
    });
  }

  #tripMs(slow: "request-slow" | "answer-slow"): number {
    const { troubles, rng } = this.#parts;
    if (!troubles.strikes(slow)) return rng.between(1, 20);
    return rng.between(0, rng.pick([1_000, 4_000, 1.5 * leaseMs]));
  }

  #anyTimeMs(): number {
    const { rng } = this.#parts;
    return rng.between(0, rng.pick([200, leaseMs, 3 * shortTimes.keepMs]));
  }
}
