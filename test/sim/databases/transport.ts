/**
 * A program's way to a store, in place of HTTP. It makes one attempt for each call, so that every
 * failure reaches the code under test.
 */
import { LockdTransportError } from "../../../src/api/errors.ts";
import type { Lockd, LockdCall } from "../../../src/api/lockd.ts";
import { asUnknown } from "../../../src/client/calls/outcome.ts";
import { untilAborted } from "../../../src/platform/pause.ts";
import type { SimNode } from "../node.ts";
import type { Reply, Stage, StoreName } from "./stage.ts";

/** The life of a program that makes calls. */
export interface Caller {
  readonly name: string;
  readonly isAlive: boolean;
  /** Settles like `response` when the program runs, and never if it is dead by then. */
  receive<T>(step: string, response: Promise<T>): Promise<T>;
}

type Request = Readonly<Record<string, unknown>>;

/** The timeout of an ordinary request, and the time after which a proxy ends a long poll. */
const timeoutMsDefault = 15_000;
const pollMsMax = 40_000;

/** Less than the shortest time for which a store remembers an outcome. */
const replayMsMax = 10_000;

/** No transport sends these twice. */
const unrepeatable = new Set(["enqueue", "dequeue"]);

export function transportTo(stage: Stage, store: StoreName, caller: Caller): Lockd {
  const methodsOf = (part: "queues" | "transactions" | undefined, names: readonly string[]) => {
    const entries = names.map((name) => {
      const method = (request: Request, ...rest: unknown[]) => {
        const hasBody = name === "update" || name === "enqueue";
        const call = (rest[hasBody ? 1 : 0] ?? {}) as LockdCall;
        const body = hasBody ? rest.slice(0, 1) : [];
        return send({ stage, store, caller, part, name, request, body, call });
      };
      return [name, method];
    });
    return Object.fromEntries(entries);
  };
  return {
    ...methodsOf(undefined, ["acquire", "abandon", "keepAlive", "release", "get", "update"]),
    queues: methodsOf("queues", ["enqueue", "dequeue", "extend", "ack", "nack"]),
    transactions: methodsOf("transactions", ["decide", "explain", "list", "replay"]),
    close: async () => {},
  };
}

interface Sending {
  readonly stage: Stage;
  readonly store: StoreName;
  readonly caller: Caller;
  readonly part: "queues" | "transactions" | undefined;
  readonly name: string;
  readonly request: Request;
  readonly body: readonly unknown[];
  readonly call: LockdCall;
}

async function send(provided: Sending): Promise<unknown> {
  const { stage, store, caller, name, call } = provided;
  const { scheduler, rng, faults, troubles, links } = stage;
  if (!caller.isAlive) return await new Promise(() => {});
  call.signal?.throwIfAborted();
  const sending = { ...provided, request: withSeededKey(provided) };
  const node = rng.pick(stage.stores[store].nodes);
  let first: Promise<Reply> | undefined;
  const execute = (gone: AbortSignal) => {
    const signal = call.signal ? AbortSignal.any([gone, call.signal]) : gone;
    const isOnce = unrepeatable.has(name);
    const outcome = (isOnce && first) || perform(sending, node, isOnce ? signal : gone);
    first = outcome;
    return { outcome, answered() {} };
  };
  if (name === "decide" && troubles.strikes("decision-replayed")) {
    scheduler.after(rng.between(0, replayMsMax), () => links.call(node, execute, 5_000));
  }
  const step = name === "decide" ? `decide ${provided.request.state}` : name;
  const doubled = faults.counts.get("net-duplicate");
  const replying = caller.receive(step, links.call(node, execute, timeoutMsOf(sending)));
  const isResent = faults.counts.get("net-duplicate") !== doubled && !unrepeatable.has(name);
  const reply = await untilAborted(replying, call.signal);
  if (reply.kind === "result") return reply.value;
  // A transport that has sent a request twice says so: the other attempt may have taken effect.
  if (reply.kind === "error") throw isResent ? asUnknown(reply.error) : reply.error;
  stage.note(`${caller.name} gets no response to ${step} from ${store}`);
  const details = { operation: name, outcomeUnknown: !["get", "explain", "list"].includes(name) };
  throw new LockdTransportError("transport", `no response to ${name}`, details);
}

/** By stage, the seeded stand-ins for the library's random idempotency keys. */
const seededKeys = new WeakMap<Stage, Map<unknown, string>>();

function withSeededKey({ stage, caller, name, request }: Sending): Request {
  if (name !== "acquire" && name !== "abandon") return request;
  const keys = seededKeys.get(stage) ?? new Map<unknown, string>();
  const idempotencyKey =
    keys.get(request.idempotencyKey) ?? `${caller.name}-${stage.rng.next()}`.padEnd(16, "-");
  seededKeys.set(stage, keys.set(request.idempotencyKey, idempotencyKey));
  return { ...request, idempotencyKey };
}

function timeoutMsOf({ request, call }: Sending): number {
  const seconds = Number(request.blockSeconds ?? request.waitSeconds ?? -1);
  const waitMs = seconds === 0 ? pollMsMax : Math.max(0, seconds * 1_000);
  return Math.min(call.timeoutMs ?? Infinity, waitMs + timeoutMsDefault);
}

async function perform(sending: Sending, node: SimNode, signal: AbortSignal): Promise<Reply> {
  const { stage, caller, part, name, request, body } = sending;
  const target = part === undefined ? node.lockd : node.lockd[part];
  const text = `${caller.name} at ${node.name}: ${name}${summary(request)}`;
  try {
    const value = await Reflect.get(target, name).call(target, request, ...body, { signal });
    const listed = value.transactions?.map(summary).join(",");
    stage.note(`${text} ->${listed ?? summary(value[0] ?? value)}`);
    return { kind: "result", value };
  } catch (error) {
    stage.note(`${text} -> ${Object(error).code ?? Object(error).name}`);
    stage.oracle.onError(error);
    // The caller has gone, and its own error is not the server's to send.
    return signal.aborted ? { kind: "lost" } : { kind: "error", error };
  }
}

function summary(fields: object): string {
  const { txnId, key, queue, state, decider, fencingToken } = fields as Request;
  const shown = [txnId, key, queue, state, decider, fencingToken];
  return shown.map((one) => (one && typeof one !== "object" ? ` ${one}` : "")).join("");
}
