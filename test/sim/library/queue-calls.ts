/** A program's enqueues and consumers. Each payload has a mark, which the oracle looks for. */
import { inlinePayloadBytesMax } from "../../../src/api/message-batch.ts";
import type { ConsumerContext } from "../../../src/client/consumers/consumer-types.ts";
import type { EnqueueOptions } from "../../../src/client/queue/queue-types.ts";
import { WorkFailed } from "./key-calls.ts";
import type { Call } from "./oracle.ts";
import type { Program } from "./program.ts";
import type { Stage } from "./stage.ts";

const queue = "jobs";

const replacing = { unique: "u1", replace: true };

const kinds: readonly EnqueueOptions[] = [
  {},
  replacing,
  replacing,
  { unique: "u2" },
  { group: "g1" },
  { group: "g1" },
  { group: "g2", unique: "u3", replace: true },
  { group: "g2" },
];

/** A payload with this is never part of a batch. */
const padding = "x".repeat(inlinePayloadBytesMax);

/** Servers refuse this priority. */
const refusedPriority = 1_000_000;

/** Makes a few calls without waiting for any, as code that reacts to changes does. */
export async function enqueueBurst(stage: Stage, program: Program): Promise<void> {
  const { rng } = program;
  const chosen = [rng.pick(kinds), rng.pick(kinds)];
  const calls: Promise<void>[] = [];
  for (let left = rng.pick([2, 3, 5]); left > 0 && program.isWorking; left -= 1) {
    const send = rng.chance(0.15) ? enqueueMany : enqueue;
    calls.push(send(stage, program, () => rng.pick(chosen)));
    if (rng.chance(0.3)) await program.sleep(rng.between(0, 6));
  }
  await Promise.all(calls);
}

function enqueue(stage: Stage, program: Program, pick: () => EnqueueOptions): Promise<void> {
  const { client, rng, signal } = program;
  const options = rng.chance(0.1) ? { ...pick(), priority: refusedPriority } : pick();
  const timeoutMs = rng.chance(0.1) ? rng.between(1, 20) : undefined;
  const call = beginEnqueue(stage, program, options);
  call.mayFail = timeoutMs !== undefined || options.priority !== undefined;
  const limits = rng.chance(0.8) ? { signal, timeoutMs } : { timeoutMs };
  const dedupeKey = rng.chance(0.2) ? call.mark : undefined;
  const sending = client.enqueue(queue, payloadOf(call), { ...options, ...limits, dedupeKey });
  const noting = sending.then((result) => Object.assign(call, { result }));
  return stage.oracle.follow(call, noting);
}

async function enqueueMany(stage: Stage, program: Program, pick: () => EnqueueOptions) {
  const calls = [pick(), pick(), pick()].map((options) => beginEnqueue(stage, program, options));
  const messages = calls.map((call) => ({ ...call.options, payload: payloadOf(call) }));
  const sending = program.client.enqueueMany(queue, messages, { signal: program.signal });
  const followed = calls.map((call, at) => {
    const noting = sending.then(
      (results) => Object.assign(call, { result: results[at] }),
      (error: unknown) => (at < Object(error).enqueued ? undefined : Promise.reject(error)),
    );
    return stage.oracle.follow(call, noting);
  });
  await Promise.all(followed);
}

export function beginEnqueue({ oracle }: Stage, program: Program, options: EnqueueOptions): Call {
  return Object.assign(oracle.begin(program, "enqueue"), { options, places: [queue] });
}

function payloadOf({ mark, program }: Call): object {
  return program.rng.chance(0.3) ? { mark, padding } : { mark };
}

/** Starts the program's consumers. A slow job outlasts the leases of prefetched ones. */
export function consume(stage: Stage, program: Program): void {
  const { client, rng, name } = program;
  const handler = async ({ message }: ConsumerContext): Promise<void> => {
    stage.oracle.jobBegins(program, message);
    const msMax = rng.pick([0, 20, 20, 8_000]);
    if (msMax > 0) await program.sleep(rng.between(0, msMax));
    if (rng.chance(0.1)) throw new WorkFailed("the job gives up");
  };
  const prefetch = rng.pick([1, 2, 4]);
  const subscribe = { owner: name, prefetch, visibilityMs: rng.pick([2_000, 3_000, 6_000]) };
  const onError = ({ error }: { error: unknown }): void => stage.oracle.onError(error);
  const config = { queue, handler, workers: rng.pick([1, 1, 3]), subscribe, onError };
  program.consumers = stage.code.startConsumers(client, [{ ...config, retryDelayMs: 200 }]);
}
