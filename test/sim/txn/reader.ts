/**
 * Reads keys without a lease, and checks that it has seen neither half of a commit nor a draft.
 * Both last only milliseconds, so it aims its reads at them, and also kills nodes during a commit.
 */
import { LockdError } from "../../../src/api/errors.ts";
import type { ServedLockd } from "../../../src/api/lockd.ts";
import { Caller, type CallerDependencies, GaveUp } from "../caller.ts";
import type { Cluster } from "../cluster.ts";
import { wholeBody } from "../response.ts";
import { attachmentName, type Bodies } from "./bodies.ts";
import type { Attempt } from "./client.ts";

interface Seen {
  readonly marks: readonly string[];
  /** Absent for an attachment. */
  readonly version?: number;
  readonly isHidden?: boolean;
}

/** A read, with its times at the node. */
interface Read extends Seen {
  readonly key: string;
  readonly way: string;
  readonly beganAt: number;
  readonly endedAt: number;
}

type Way = (lockd: ServedLockd, key: string, bodies: Bodies) => Promise<Seen>;

const ways: Readonly<Record<string, Way>> = {
  async get(lockd, key, bodies) {
    const { body, version } = await lockd.get({ key, public: true });
    return { marks: bodies.listIn(await wholeBody(body)), version };
  },
  async describe(lockd, key, bodies) {
    const { stateEtag, version, metadata, owner } = await lockd.describe({ key });
    // While a lease runs, `describe` shows the metadata that it has staged.
    const committed = owner === undefined ? { isHidden: metadata.queryHidden === true } : {};
    return { marks: bodies.listOf(stateEtag), version, ...committed };
  },
  async "list of attachments"({ attachments }, key, bodies) {
    const listed = await attachments.list({ key, public: true });
    return { marks: bodies.listOf(listed.attachments[0]?.sha256) };
  },
  async attachment({ attachments }, key, bodies) {
    try {
      const { body } = await attachments.retrieve({ key, public: true, name: attachmentName });
      return { marks: bodies.listIn(await wholeBody(body)) };
    } catch (error) {
      if (error instanceof LockdError && error.code === "attachment_not_found")
        return { marks: [] };
      throw error;
    }
  },
};

interface ReaderDependencies extends Omit<CallerDependencies, "number" | "rounds" | "pauseMs"> {
  readonly cluster: Cluster;
  readonly keys: readonly string[];
  readonly bodies: Bodies;
  readonly mayCrash: boolean;
}

export class Reader {
  readonly reads: Read[] = [];
  readonly #deps: ReaderDependencies;
  readonly #caller: Caller;
  readonly #running: Promise<void>[] = [];
  #isCrashing = false;

  constructor(deps: ReaderDependencies) {
    this.#deps = deps;
    this.#caller = new Caller({ ...deps, number: 0, rounds: 0, pauseMs: 0 });
    deps.cluster.splitCommits.onFirstBatch = () => {
      const crashes = deps.mayCrash && !this.#isCrashing && deps.rng.chance(0.5);
      if (crashes) this.#running.push(this.#crash());
      else this.look(deps.keys);
    };
  }

  /** Starts to read each of these keys twice, in ways that are drawn. */
  look(keys: readonly string[]): void {
    const twice = (key: string) => this.#read(key).then(() => this.#read(key));
    this.#running.push(...keys.map(twice));
  }

  /** Resolves when its reads have ended, and the nodes that it has killed run again. */
  async stop(): Promise<void> {
    this.#deps.cluster.splitCommits.onFirstBatch = undefined;
    for (const running of this.#running) await running;
  }

  async #crash(): Promise<void> {
    const { cluster, scheduler, rng, keys } = this.#deps;
    this.#isCrashing = true;
    await scheduler.sleep(rng.between(0, 1));
    await cluster.outage(() => scheduler.sleep(rng.pick([10, 1_000, 20_000])));
    this.#isCrashing = false;
    this.look(keys);
  }

  async #read(key: string): Promise<void> {
    const { scheduler, rng, bodies } = this.#deps;
    const [way, read] = rng.pick(Object.entries(ways));
    const recorded = async (lockd: ServedLockd): Promise<Seen> => {
      const beganAt = scheduler.now;
      const seen = await read(lockd, key, bodies);
      this.reads.push({ ...seen, key, way, beganAt, endedAt: scheduler.now });
      return seen;
    };
    await this.#caller.call(`${way} of ${key}`, recorded).catch((error: unknown) => {
      if (!(error instanceof GaveUp)) throw error;
    });
  }

  /** `lists` has the committed lists at the end of the run. */
  check(attempts: readonly Attempt[], lists: ReadonlyMap<string, readonly string[]>): void {
    const { cluster } = this.#deps;
    const byMark = new Map(attempts.map((attempt) => [attempt.mark, attempt]));
    for (const read of this.reads) {
      const { key, marks, version, isHidden } = read;
      if (marks.some((mark, at) => lists.get(key)?.[at] !== mark)) {
        cluster.violate("T07 draft", `${shown(read)}, which was never committed`);
        continue;
      }
      const hides = marks
        .map((mark) => byMark.get(mark)?.hides)
        .findLast((one) => one !== undefined);
      // Each commit adds one mark, and raises the version by one.
      if ((version ?? marks.length) !== marks.length || (isHidden ?? !!hides) !== !!hides) {
        cluster.violate("T08 half a commit", `${shown(read)}, with another version or metadata`);
      }
      const isMissed = (mark: string): boolean => {
        const { keys = [], attaches = false } = byMark.get(mark) ?? {};
        return keys.includes(key) && (attaches || version !== undefined) && !marks.includes(mark);
      };
      const earlier = this.reads.find(
        (one) => one.endedAt < read.beganAt && one.marks.some(isMissed),
      );
      if (earlier) cluster.violate("T08 half a commit", `${shown(read)}, after ${shown(earlier)}`);
    }
  }
}

function shown({ way, key, beganAt, marks }: Read): string {
  return `${way} of ${key} at ${beganAt.toFixed(1)} saw [${marks}]`;
}
