/**
 * Runs the retry transcripts on virtual time.
 *
 * - `client [endpoints=a,b] [retries=N] [command[=explicit]] [websocket] [shuffle] [timeout=MS]`
 *   starts afresh. `command` selects the retries of the command line; `explicit` stands for
 *   `--retries`.
 * - `store` starts afresh with a directory in place of endpoints; `owner comes|goes` changes who
 *   serves it. Its two routes are scripted as `owner` and `inline`.
 * - `CALL [timeout=MS] [abort=MS] [close=MS] ... | SERVER REPLY... | ...` makes a call, and prints
 *   each request with the milliseconds since the call began. `scripted-network.ts` has the replies.
 */
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import { apiErrorOf, LockdError } from "../../../src/api/errors.ts";
import type { BodyIn, Lockd, LockdCall } from "../../../src/api/lockd.ts";
import { clientOver } from "../../../src/client/client.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { InlineEngines } from "../../../src/embedded/inline-engines.ts";
import { LocalLockd } from "../../../src/embedded/local-lockd.ts";
import type { InlineEngine } from "../../../src/embedded/local-options.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { parseCommand } from "../../support/transcript.ts";
import { ScriptedNetwork } from "./scripted-network.ts";

/** A call that is still running after this long is reported as such. */
const callMsMax = 200_000;

interface CallContext {
  readonly lockd: Lockd;
  readonly client: LockdClient;
  readonly args: Map<string, string>;
  readonly call: LockdCall;
  readonly log: (line: string) => void;
}

const lease = { key: "k", leaseId: "c5v9d0sl70b3m3q8ndg0", fencingToken: 7 };
const txnId = "c5v9d0sl70b3m3q8ndgg";
const acquiring = { key: "k", owner: "w", ttlMs: 600_000 };

/** `body=short`: a stream that the client keeps a copy of; `body=long`: one that it cannot keep. */
function bodyOf(args: CallContext["args"]): BodyIn {
  if (!args.has("body")) return Buffer.from("{}");
  return (async function* () {
    yield Buffer.alloc(args.get("body") === "long" ? 300_000 : 2);
  })();
}

function waitOf(args: CallContext["args"]): number {
  return { none: -1, forever: 0 }[args.get("wait") ?? "none"] ?? Number(args.get("wait"));
}

function takingOf(args: CallContext["args"]) {
  return { queue: "q", owner: "w", waitSeconds: waitOf(args), ...(args.has("txn") && { txnId }) };
}

async function read(items: AsyncIterable<unknown>, { args, log }: CallContext): Promise<void> {
  let left = Number(args.get("items") ?? 9);
  for await (const _item of items) {
    log("item");
    left -= 1;
    if (left === 0) return;
  }
}

const calls: Readonly<Record<string, (context: CallContext) => Promise<unknown>>> = {
  get: ({ lockd, call }) => lockd.get(lease, call),
  status: ({ lockd, call }) => lockd.status(lease, call),
  keepalive: ({ lockd, call }) => lockd.keepAlive(lease, call),
  release: ({ lockd, call }) => lockd.release(lease, call),
  remove: ({ lockd, call }) => lockd.remove(lease, call),
  update: ({ lockd, args, call }) => lockd.update(lease, bodyOf(args), call),
  increment: ({ lockd, call }) => lockd.mutate({ ...lease, mutations: ["/n++"] }, call),
  decide: ({ lockd, call }) => lockd.transactions.decide({ txnId, state: "commit" }, call),
  acquire: ({ lockd, args, call }) =>
    lockd.acquire({ key: "k", owner: "w", ttlSeconds: 30, blockSeconds: waitOf(args) }, call),
  enqueue: ({ lockd, args, call }) =>
    lockd.queues.enqueue({ queue: "q", dedupeKey: args.get("dedupe") }, bodyOf(args), call),
  ack: ({ lockd, call }) => lockd.queues.ack({ ...lease, queue: "q", messageId: "m1" }, call),
  purge: ({ lockd, call }) => lockd.queues.purge({ queue: "q", all: true }, call),
  dequeue: ({ lockd, args, call }) => lockd.queues.dequeue(takingOf(args), call),
  subscribe: async (c) => read(await c.lockd.queues.subscribe(takingOf(c.args), c.call), c),
  watch: async (c) => read(await c.lockd.queues.watch({ queue: "q" }, c.call), c),
  session: async ({ client, call }) => {
    const session = await client.acquire(acquiring);
    await session.save({});
    await session.release(call);
  },
  "with-lease": ({ client, args, call }) => {
    const options = { ttlMs: Number(args.get("ttl") ?? acquiring.ttlMs), signal: call.signal };
    return client.withLease("k", (held) => held.save({}), options);
  },
  "held-read": async ({ client, args, call }) => {
    const held = await client.acquire("k", { ttlMs: Number(args.get("ttl") ?? acquiring.ttlMs) });
    await held.get(call);
  },
  "held-increment": async ({ client }) =>
    (await client.acquire(acquiring)).mutate("/n++", { ifVersion: null, ifEtag: null }),
  "queued-release": async ({ client, call, log }) => {
    const held = await client.acquire(acquiring);
    const saving = held.save({}).catch(() => {});
    await held.release(call).catch((error) => log(describeError(error)));
    await saving;
  },
  "queued-ack": async ({ client, call, log }) => {
    const message = await client.dequeue("q", { owner: "w", waitMs: 0 });
    const extending = message?.extend().catch(() => {});
    await message?.ack(call).catch((error) => log(describeError(error)));
    await extending;
  },
  "second-key": ({ client }) =>
    client.transaction((tx) => tx.acquireAll(["j", { key: "k", waitMs: 0 }]), { ttlMs: 600_000 }),
  "first-enqueue": ({ client }) => client.transaction((tx) => tx.enqueue("q", {})),
  load: ({ client }) => client.load("k"),
  "for-update": ({ client, call }) => client.acquireForUpdate(acquiring, (s) => s.save({}), call),
  transaction: ({ client }) =>
    client.transaction(async (tx) => (await tx.acquire("k")).save({}), { ttlMs: 600_000 }),
  events: (c) => read(c.client.observation.events({}, c.call), c),
};

/** A clock that jumps from timer to timer, in whole milliseconds. */
class SteppingClock extends ManualClock {
  readonly #due = new Set<{ readonly atMs: number }>();

  override schedule(exactMs: number, run: () => void) {
    const delayMs = Math.round(exactMs);
    const due = { atMs: this.monotonicMs() + delayMs };
    this.#due.add(due);
    const timer = super.schedule(delayMs, () => {
      this.#due.delete(due);
      run();
    });
    return { cancel: () => void (this.#due.delete(due) && timer.cancel()) };
  }

  override forgetAll(): void {
    this.#due.clear();
    super.forgetAll();
  }

  async step(): Promise<void> {
    const atMs = Math.min(...[...this.#due].map((due) => due.atMs));
    await this.advance(atMs === Infinity ? 0 : atMs - this.monotonicMs());
  }
}

export class RetryInterpreter {
  readonly #clock = new SteppingClock();
  readonly #network = new ScriptedNetwork(this.#clock, (line) => this.#log(line));
  readonly #directory: () => string;
  readonly #socket = createServer();
  readonly #restore: () => void;
  #lines: { readonly atMs: number; text: string }[] = [];
  #startedMs = 0;
  #hasWebSocket = false;
  #opened: { readonly lockd: Lockd; readonly client: LockdClient } | undefined;
  #storeDirectory = "";

  /** `directory` makes an empty directory. */
  constructor(directory: () => string) {
    this.#directory = directory;
    const restoreNetwork = this.#network.install(() => this.#hasWebSocket);
    const { current } = InlineEngines.prototype;
    const sweep = { changed: () => {}, stop: () => {}, close: async () => {} };
    const confirmed = <T>(call: () => Promise<T>) => call();
    const engine = { lockd: this.#scriptedEngine(), sweep, catchUp: async () => {}, confirmed };
    InlineEngines.prototype.current = async () => engine as InlineEngine;
    this.#restore = () => {
      restoreNetwork();
      InlineEngines.prototype.current = current;
    };
  }

  close(): void {
    this.#restore();
    this.#socket.close();
  }

  async run(command: string): Promise<string[]> {
    const [head = "", ...scripts] = command.split(" | ");
    const { verb, args } = parseCommand(head);
    if (verb === "client") this.#connect(args);
    else if (verb === "store") await this.#openStore();
    else if (verb === "owner") await this.#setOwner(args.has("comes"));
    else {
      for (const [server = "", ...replies] of scripts.map((script) => script.split(" "))) {
        this.#network.script(server, replies);
      }
      return await this.#call(verb, args);
    }
    return [];
  }

  #connect(args: Map<string, string>): void {
    let seed = 1;
    const fraction = (): number => {
      seed = (seed * 48_271 + 11) % 100;
      return seed / 100;
    };
    const onRetry = (_error: unknown, retry: number) => this.#log(`notes retry ${retry}`);
    const options = {
      clock: this.#clock,
      random: { fraction },
      endpoints: args.get("endpoints") ?? "a",
      disableMtls: true,
      shuffle: args.has("shuffle"),
      httpTimeoutMs: args.has("timeout") ? Number(args.get("timeout")) : undefined,
      failureRetries: args.has("retries") ? Number(args.get("retries")) : undefined,
    };
    const isAsked = args.get("command") === "explicit";
    const commandRetries = args.has("command") ? { isAsked, onRetry } : undefined;
    const lockd = new HttpLockd({ ...options, commandRetries });
    this.#use(
      lockd,
      clientOver(() => lockd, options),
    );
    this.#hasWebSocket = args.has("websocket");
  }

  async #openStore(): Promise<void> {
    await this.#setOwner(false);
    this.#storeDirectory = this.#directory();
    const store = `disk://${this.#storeDirectory}`;
    const owner = { random: { fraction: () => 0.5 } };
    const lockd = new LocalLockd({ store, clock: this.#clock, owner });
    await lockd.open();
    this.#use(
      lockd,
      clientOver(() => lockd, { clock: this.#clock }),
    );
  }

  #use(lockd: Lockd, client: LockdClient): void {
    this.#clock.forgetAll();
    this.#hasWebSocket = false;
    this.#opened = { lockd, client };
  }

  /** Only the socket's file matters; the scripted network takes the requests. */
  async #setOwner(isThere: boolean): Promise<void> {
    await once(this.#socket.close(), "close");
    if (!isThere) return;
    await once(this.#socket.listen(join(this.#storeDirectory, "lockd.sock")), "listening");
    // A client looks for the socket once in each iteration of the event loop.
    await settled();
  }

  #scriptedEngine(): unknown {
    const method = (name: string) => async (request: { blockSeconds?: number }) => {
      const wait = request.blockSeconds === undefined ? "" : ` wait=${request.blockSeconds}`;
      const { kind } = this.#network.replyTo("inline", name + wait);
      if (kind === "ok") return {};
      const cause = Object.assign(new Error(kind), { name: "StoreFailure", kind });
      if (kind === "rekeyed") throw apiErrorOf("store_unavailable", "scripted", { cause });
      throw apiErrorOf(kind, "scripted");
    };
    const methods = (names: string[]) => Object.fromEntries(names.map((n) => [n, method(n)]));
    const queues = methods(["enqueue", "dequeue", "purge"]);
    return { ...methods(["get", "update", "mutate", "acquire", "release"]), queues };
  }

  async #call(verb: string, args: Map<string, string>): Promise<string[]> {
    const clock = this.#clock;
    const opened = this.#opened;
    const run = calls[verb];
    if (opened === undefined || run === undefined) throw new Error(`cannot run ${verb}`);
    this.#lines = [];
    this.#network.isAcquiring = verb === "acquire";
    this.#startedMs = clock.monotonicMs();
    const abort = new AbortController();
    const after = (name: string, act: () => void) =>
      args.has(name) && clock.schedule(Number(args.get(name)), act);
    after("abort", () => abort.abort(new Error("aborted")));
    after("close", () => void opened.lockd.close());
    const timeoutMs = args.has("timeout") ? Number(args.get("timeout")) : undefined;
    const call = { timeoutMs, signal: abort.signal };
    let end: string | undefined;
    const finish = (text: string): void => {
      end ??= `  ${clock.monotonicMs() - this.#startedMs}: => ${text}`;
    };
    run({ ...opened, args, call, log: (line) => this.#log(line) }).then(
      () => finish("ok"),
      (error: Error) => finish(describeError(error)),
    );
    for (await settled(); end === undefined; await clock.step()) {
      if (clock.monotonicMs() - this.#startedMs > callMsMax) finish("still running");
    }
    return [...folded(this.#lines), end];
  }

  /** What happens at the same time shares a line. */
  #log(text: string): void {
    const atMs = this.#clock.monotonicMs() - this.#startedMs;
    const last = this.#lines.at(-1);
    if (last?.atMs === atMs) last.text += `; ${text}`;
    else this.#lines.push({ atMs, text });
  }
}

function describeError(error: Error): string {
  const doubt = Reflect.get(error, "outcomeUnknown") ? ", outcome unknown" : "";
  if (!(error instanceof LockdError)) return error.message + doubt;
  const summary = error.message.replace(/ \(.*|; .*/, "").replace(/unix:\S*sock/, "the socket");
  const reason = summary.startsWith(error.code) ? "" : ` (${summary.replace(/\b\w{20}\b/, "ID")})`;
  return `${error.code}${doubt}${reason}`;
}

/** Replaces equal lines at equal distances by one line that counts them. */
function folded(lines: readonly { readonly atMs: number; readonly text: string }[]): string[] {
  const printed: string[] = [];
  const gapBefore = (at: number) => (lines[at]?.atMs ?? 0) - (lines[at - 1]?.atMs ?? 0);
  for (let at = 0; at < lines.length; at += 1) {
    const { atMs, text } = lines[at] ?? {};
    printed.push(`  ${atMs}: ${text}`);
    let more = 0;
    const gapMs = gapBefore(at + 1);
    while (lines[at + more + 1]?.text === text && gapBefore(at + more + 1) === gapMs) more += 1;
    if (more < 2) continue;
    printed.push(`  ... ${more} times more, every ${gapMs} ms`);
    at += more;
  }
  return printed;
}
