/**
 * How servers handle each other and a store that answers late, never, or with a spurious conflict;
 * written as transcripts (test/transcripts/outcome).
 *
 * `store=` scripts the writes of a call in order; further writes work: `works`, `lost` (applied,
 * not answered), `dropped` (neither), `late` (applied just before the next write, not answered),
 * `conflict` (refused although its conditions hold), `full`, `down`. Four more wait for `> answer
 * VERB`: `slow` is then applied, `silent` is dropped; `unheard` and `doubtful` are applied at once
 * and then answered, `doubtful` as unknown. `reads=down` fails every read of the call.
 */
import path from "node:path";
import { LockdError } from "../../src/api/errors.ts";
import type { LeaseAddress } from "../../src/api/lockd.ts";
import type { Delivery } from "../../src/api/queues.ts";
import type { Engine } from "../../src/engine/engine.ts";
import { StoreFailure } from "../../src/ports/store.ts";
import { identityOf } from "../conformance/queue-fixture.ts";
import { ManualClock, settled } from "../support/manual-clock.ts";
import { type Script, ScriptedStore } from "../support/scripted-store.ts";
import { countingRandom, testEngine } from "../support/test-engine.ts";
import { describeTranscripts, type Interpreter, parseCommand } from "../support/transcript.ts";

type Args = ReadonlyMap<string, string>;

const queue = "jobs";
/** Milliseconds a call is waited for before the transcript goes on without its response. */
const patienceMs = 2_000;
const down = new StoreFailure("unavailable", "down");

function textOf(bytes: unknown): string {
  const text = Buffer.from(bytes as Uint8Array).toString();
  return text.length > 40 ? `${text.slice(0, 10)}... of ${text.length} bytes` : text;
}

function shown(error: unknown): string {
  if (!(error instanceof LockdError)) throw error;
  return error.outcomeUnknown ? `${error.code}, outcome unknown` : error.code;
}

const heldBack = new Set(["slow", "silent", "unheard", "doubtful"]);

function scriptOf(word: string, until: Promise<void>): Script {
  switch (word) {
    case "works":
      return { kind: "work" };
    case "lost":
      return { kind: "lose-response" };
    case "dropped":
      return { kind: "lose-request" };
    case "late":
      return { kind: "land-late" };
    case "conflict":
      return { kind: "conflict" };
    case "full":
      return { kind: "fail", failure: new StoreFailure("full", "no space") };
    case "down":
      return { kind: "fail", failure: down };
    case "slow":
      return { kind: "wait", until };
    case "silent":
      return { kind: "wait", until, next: { kind: "lose-request" } };
    case "unheard":
      return { kind: "respond-late", until, isLost: false };
    case "doubtful":
      return { kind: "respond-late", until, isLost: true };
    default:
      throw new TypeError(`a store does not know "${word}"`);
  }
}

class Stage {
  readonly #clock = new ManualClock();
  readonly #store: ScriptedStore;
  readonly #servers: readonly Engine[];
  readonly #leases = new Map<string, LeaseAddress & { readonly key: string }>();
  readonly #deliveries = new Map<string, Delivery>();
  readonly #printed: string[] = [];
  /** Answers that are held back, by the verb of their call. */
  readonly #answers = new Map<string, PromiseWithResolvers<void>>();

  constructor(args: Args) {
    this.#store = new ScriptedStore({ exclusive: args.has("exclusive") });
    this.#servers = Array.from({ length: Number(args.get("servers") ?? 1) }, (_, server) => {
      const random = countingRandom();
      // Skip ahead, so that each server has its own ids.
      for (let at = 0; at < server * 1_000; at += 1) random.xid();
      return testEngine({ store: this.#store, clock: this.#clock, random }).engine;
    });
  }

  async run(verb: string, args: Args): Promise<readonly string[]> {
    const [name = ""] = [...args.keys()];
    if (verb === "sleep") await this.#clock.advance(Number(name) * 1_000);
    else if (verb === "answer") {
      this.#answers.get(name)?.resolve();
      await this.#clock.advance(patienceMs);
    } else await this.#call(verb, args);
    return this.#printed.splice(0);
  }

  /** A delayed response is printed under the command that released it. */
  async #call(verb: string, args: Args): Promise<void> {
    const answer = Promise.withResolvers<void>();
    const words = args.get("store")?.split(",") ?? [];
    const isHeld = words.some((word) => heldBack.has(word));
    if (isHeld) this.#answers.set(verb, answer);
    this.#store.scripts.push(...words.map((word) => scriptOf(word, answer.promise)));
    if (args.get("reads") === "down") this.#store.readFailure = down;
    const server = this.#servers[Number(args.get("at") ?? 1) - 1];
    if (server === undefined) throw new TypeError("there is no such server");
    let isLate = false;
    let isDone = false;
    const told = (text: string): void => {
      isDone = true;
      const whose = args.has("by") ? ` by ${args.get("by")}` : "";
      this.#printed.push(isLate ? `  ${verb}${whose}: ${text}` : `  ${text}`);
    };
    void this.#perform(server, verb, args).then(told, (error: unknown) => told(shown(error)));
    await settled();
    for (let ms = 0; !isDone && !isHeld && ms < patienceMs; ms += 20) await this.#clock.advance(20);
    this.#store.readFailure = undefined;
    if (!isHeld) this.#store.scripts.length = 0;
    isLate = true;
    if (!isDone) this.#printed.push("  (waits)");
  }

  async #perform(server: Engine, verb: string, args: Args): Promise<string> {
    const [name = ""] = [...args.keys()];
    const by = args.get("by") ?? "w";
    const txnId = args.has("txn") ? txnIdOf(args.get("txn") ?? "") : undefined;
    switch (verb) {
      case "acquire": {
        const blockSeconds = Number(args.get("wait") ?? -1);
        const ttlSeconds = Number(args.get("ttl") ?? 30);
        const asked = { key: name, owner: by, txnId, ttlSeconds, blockSeconds };
        const lease = await server.acquire(asked);
        const { leaseId, fencingToken } = lease;
        this.#leases.set(name, { key: name, leaseId, fencingToken, txnId: lease.txnId });
        return `held by ${by}, token ${fencingToken}`;
      }
      case "update": {
        const size = Number(args.get("bytes") ?? 0);
        const body = Buffer.from(JSON.stringify({ by, more: "x".repeat(size) }));
        const release = args.has("and-release") ? { release: "commit" as const } : {};
        const updated = await server.update({ ...this.#leases.get(name), ...release }, body);
        return `version ${updated.newVersion}${updated.released ? ", released" : ""}`;
      }
      case "keep": {
        const lease = { ...this.#leases.get(name), ttlSeconds: Number(args.get("ttl") ?? 30) };
        return `kept, token ${(await server.keepAlive(lease)).fencingToken}`;
      }
      case "release":
        await server.release(this.#leases.get(name) ?? {});
        return "released";
      case "get": {
        const { exists, version, body } = await server.get({ key: name, public: true });
        if (!exists) return "nothing";
        const parts: Uint8Array[] = [];
        if (body instanceof Uint8Array) parts.push(body);
        else for await (const part of body) parts.push(Buffer.from(part));
        return `version ${version}: ${textOf(Buffer.concat(parts))}`;
      }
      default:
        return this.#performOnQueue(server, verb, { name, by, txnId, args });
    }
  }

  async #performOnQueue(
    { queues, transactions }: Engine,
    verb: string,
    asked: { name: string; by: string; txnId: string | undefined; args: Args },
  ): Promise<string> {
    const { name, by, txnId, args } = asked;
    switch (verb) {
      case "enqueue": {
        const group = args.get("group");
        const dedupeKey = args.get("key");
        const maxAttempts = Number(args.get("attempts") ?? 5);
        const request = { queue, group, dedupeKey, txnId, maxAttempts };
        const { duplicate } = await queues.enqueue(request, Buffer.from(name));
        return duplicate ? "duplicate" : "enqueued";
      }
      case "dequeue": {
        const waitSeconds = Number(args.get("wait") ?? -1);
        const visibilityTimeoutSeconds = Number(args.get("visibility") ?? 30);
        const request = { queue, owner: by, txnId, waitSeconds, visibilityTimeoutSeconds };
        const page = await queues.dequeue(request);
        for (const delivery of page) this.#deliveries.set(by, delivery);
        return page.map(({ payload, attempts }) => `${textOf(payload)}, ${attempts}.`).join(" ");
      }
      case "ack":
      case "nack": {
        const delivery = this.#deliveries.get(by);
        if (delivery === undefined) throw new TypeError(`${by} has nothing`);
        await queues[verb](identityOf(delivery));
        return `${verb}ed`;
      }
      case "redrive":
        return `${(await queues.redrive({ queue, all: true })).changed} redriven`;
      case "commit":
      case "rollback":
        return (
          await transactions.decide({
            txnId: txnIdOf(name),
            state: verb,
            tcTerm: Number(args.get("term") ?? 0),
          })
        ).state;
      default:
        throw new TypeError(`unknown verb ${verb}`);
    }
  }
}

function txnIdOf(name: string): string {
  return `${Buffer.from(name).toString("hex").padStart(19, "0")}g`;
}

describeTranscripts(path.join(import.meta.dirname, "../transcripts/outcome"), (): Interpreter => {
  let stage = new Stage(new Map());
  return (command) => {
    const { verb, args } = parseCommand(command);
    if (verb !== "open") return stage.run(verb, args);
    stage = new Stage(args);
    return [];
  };
});
