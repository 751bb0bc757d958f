/** Wraps the served engine to pace its calls, count those in flight and record their metrics. */
import type { LockdCall, ServedLockd } from "../../api/lockd.ts";
import { attachmentCalls } from "../../api/operations/attachments.ts";
import { keyCalls } from "../../api/operations/keys.ts";
import type { AnyOperation } from "../../api/operations/operation.ts";
import { queryCalls } from "../../api/operations/queries.ts";
import { queueCalls } from "../../api/operations/queues.ts";
import type { Delivery, DeliveryStream, QueueAddress, ServedQueues } from "../../api/queues.ts";
import { MachineLoadSampler } from "../../platform/machine-load.ts";
import { CallsInFlight } from "./calls-in-flight.ts";
import {
  LoadShedder,
  type PacedKind,
  type ShedderDependencies,
  type SheddingOptions,
} from "./load-shedder.ts";

/** Counts a finished call; `response` is undefined after an error. */
export type Meter = (request: unknown, response: unknown, ms: number) => void;

type MetersByMethod = Readonly<Record<string, Meter>>;

/** The meters of a lockd's calls; absent when metrics are off. */
export interface CallMeters {
  readonly keys: MetersByMethod;
  readonly queues: MetersByMethod;
  readonly attachments: MetersByMethod;
  /** The same deliveries, counted as they come. */
  deliveries(at: QueueAddress, stream: DeliveryStream): AsyncIterator<Delivery>;
}

export interface Watchers {
  readonly inFlight: CallsInFlight;
  readonly shedder?: LoadShedder | undefined;
  readonly meters?: CallMeters | undefined;
}

interface LoadDependencies extends Pick<ShedderDependencies, "clock" | "telemetry" | "measures"> {
  /** Undefined: the load is only measured. */
  readonly shedding: SheddingOptions | undefined;
  readonly meters: CallMeters | undefined;
}

export type WatchedLoad = ReturnType<typeof watchLoad>;

/** Counts the calls in flight and samples the machine, once for metrics and load shedding. */
export function watchLoad({ shedding, meters, ...deps }: LoadDependencies) {
  const machine = new MachineLoadSampler();
  const sources = { inFlight: new CallsInFlight(), sampleMachine: () => machine.sample() };
  const shedder = shedding && new LoadShedder({ ...deps, ...sources, options: shedding });
  const watch = (inner: ServedLockd) => watchedLockd(inner, { ...sources, shedder, meters });
  return { ...sources, shedder, watch };
}

type Call = (...args: readonly unknown[]) => unknown;

/** Wraps the calls that have a load class in the operation table; all others pass through. */
export function watchedLockd(lockd: ServedLockd, watchers: Watchers): ServedLockd {
  const { queues, attachments, queries } = lockd;
  const { shedder, meters } = watchers;
  return withOverrides(lockd, {
    ...watchedCalls(watchers, lockd, keyCalls, meters?.keys),
    queues: withOverrides(queues, {
      ...watchedCalls(watchers, queues, queueCalls, meters?.queues),
      subscribe: watchedSubscribe(watchers, queues),
    }),
    attachments: withOverrides(
      attachments,
      watchedCalls(watchers, attachments, attachmentCalls, meters?.attachments),
    ),
    queries: withOverrides(queries, watchedCalls(watchers, queries, queryCalls)),
    beginDrain(graceMs: number): void {
      shedder?.endPacing();
      lockd.beginDrain(graceMs);
    },
  });
}

/** `target` with `overrides`. Other properties are inherited from a proxy, which is slower. */
function withOverrides<Target extends object>(target: Target, overrides: object): Target {
  const rest = new Proxy(target, {
    get(_target, name) {
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  return Object.setPrototypeOf(overrides, rest);
}

function watchedCalls(
  watchers: Watchers,
  target: object,
  calls: Readonly<Record<string, AnyOperation>>,
  meters: MetersByMethod = {},
): Readonly<Record<string, Call>> {
  const methods = Object.entries(calls).flatMap(([name, { load, neverShed }]): [string, Call][] => {
    const call: unknown = Reflect.get(target, name);
    // Some table entries, such as dequeueWithState, have no method of their own.
    if (load === undefined || typeof call !== "function") return [];
    return [
      [name, watchCall(watchers, call.bind(target) as Call, { load, neverShed }, meters[name])],
    ];
  });
  return Object.fromEntries(methods);
}

/** A call is not in flight while it is paced, or pacing would keep itself engaged. */
function watchCall(watchers: Watchers, run: Call, kind: PacedKind, meter: Meter | undefined): Call {
  const { inFlight, shedder } = watchers;
  const { load } = kind;
  return async (...args) => {
    const from = meter === undefined ? 0 : performance.now();
    let response: unknown;
    try {
      const paced = shedder?.pace(kind, args[0] as object, args.at(-1) as LockdCall | undefined);
      if (paced !== undefined) await paced;
      inFlight.enter(load);
      try {
        response = await run(...args);
        return response;
      } finally {
        inFlight.leave(load);
      }
    } finally {
      meter?.(args[0], response, performance.now() - from);
    }
  };
}

/** A subscription is paced when it opens, and in flight until it is closed. */
function watchedSubscribe(watchers: Watchers, queues: ServedQueues): ServedQueues["subscribe"] {
  const { inFlight, shedder, meters } = watchers;
  return async (request, call) => {
    const paced = shedder?.pace({ load: "consumer" }, request, call);
    if (paced !== undefined) await paced;
    let isOpen = true;
    const end = (): void => {
      if (isOpen) inFlight.leave("consumer");
      isOpen = false;
    };
    inFlight.enter("consumer");
    try {
      const stream = await queues.subscribe(request, call);
      return {
        [Symbol.asyncIterator]: () =>
          meters?.deliveries(request, stream) ?? stream[Symbol.asyncIterator](),
        close(): Promise<void> {
          end();
          return stream.close();
        },
      };
    } catch (error) {
      end();
      throw error;
    }
  };
}
