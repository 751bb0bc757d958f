/** Logs how many messages of each queue have expired, because they leave no dead letter. */
import type { ScheduledCall } from "../../ports/clock.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { QueueId } from "./message.ts";

/** The first line waits this long, so that it counts the messages that are removed together. */
const firstLineMs = 1_000;
const lineIntervalMs = 60_000;

/** Further queues share one count, which is logged without a name. */
const countedQueuesMax = 10_000;

interface Tally {
  readonly target: QueueId | undefined;
  count: number;
  timer: ScheduledCall;
}

export class ExpiryLog {
  readonly #ports: Pick<EnginePorts, "clock" | "telemetry">;
  readonly #tallies = new Map<string, Tally>();
  #isClosed = false;

  constructor(ports: Pick<EnginePorts, "clock" | "telemetry">) {
    this.#ports = ports;
  }

  add({ namespace, queue }: QueueId): void {
    const name = `${namespace}/${queue}`;
    const key = this.#tallies.has(name) || this.#tallies.size < countedQueuesMax ? name : "";
    const tally: Tally = this.#tallies.get(key) ?? {
      target: key === name ? { namespace, queue } : undefined,
      count: 0,
      timer: this.#ports.clock.schedule(firstLineMs, () => this.#flush(key, tally)),
    };
    tally.count += 1;
    this.#tallies.set(key, tally);
    // A removal may have been under way at the close.
    if (this.#isClosed) this.#flush(key, tally);
  }

  close(): void {
    this.#isClosed = true;
    for (const [key, tally] of this.#tallies) this.#flush(key, tally);
  }

  #flush(key: string, tally: Tally): void {
    const { clock, telemetry } = this.#ports;
    const { target, count } = tally;
    if (count > 0) telemetry.warn("queue.core", "queue.expired", { ...target, count });
    tally.count = 0;
    tally.timer.cancel();
    if (count === 0 || this.#isClosed) this.#tallies.delete(key);
    else tally.timer = clock.schedule(lineIntervalMs, () => this.#flush(key, tally));
  }
}
