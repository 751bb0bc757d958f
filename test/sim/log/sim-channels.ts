/** A service's notifications in virtual time. */
import type {
  ChannelListener,
  Channels,
} from "../../../src/features/shared-log/storage/log/log-ports.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";

/** How long a message is on its way; undefined if it is lost. */
type Delay = () => number | undefined;

/** Runs an event in the process that it is for. */
type Deliver = (run: () => void) => void;

interface Connection extends ChannelListener {
  readonly channel: string;
  readonly deliver: Deliver;
  drop(): void;
}

/** Most messages are prompt, some are seconds late, and some are lost. */
export function unreliably(rng: Rng): Delay {
  return () => (rng.chance(0.1) ? undefined : rng.between(0, rng.chance(0.1) ? 5_000 : 5));
}

export class SimChannels {
  /** Every call of `send`, whether or not anybody listened. */
  readonly sent: { readonly channel: string; readonly payload: string }[] = [];
  readonly connections = new Set<Connection>();
  delay: Delay;
  readonly #scheduler: Scheduler;

  constructor(scheduler: Scheduler, delay: Delay) {
    this.#scheduler = scheduler;
    this.delay = delay;
  }

  /** The port of one process. A lost request fails. */
  connect(deliver: Deliver = (run) => run()): Channels {
    const request = (): Promise<void> =>
      new Promise((resolve, reject) => {
        const delayMs = this.delay();
        const settle = delayMs === undefined ? () => reject(new Error("lost")) : resolve;
        this.#scheduler.after(delayMs ?? 100, () => deliver(settle));
      });
    return {
      send: async (channel, payload) => {
        this.sent.push({ channel, payload });
        await request();
        return this.broadcast(channel, payload) ? "heard" : "unheard";
      },
      listen: async (channel, listener, signal) => {
        await request();
        signal.throwIfAborted();
        const { promise, resolve } = Promise.withResolvers<undefined>();
        const drop = (): void => {
          this.connections.delete(connection);
          resolve(undefined);
        };
        const connection: Connection = { ...listener, channel, deliver, drop };
        signal.addEventListener("abort", drop);
        this.connections.add(connection);
        listener.onListening();
        return await promise;
      },
    };
  }

  /** True if anybody listens. */
  broadcast(channel: string, payload: string): boolean {
    const listening = [...this.connections].filter((one) => one.channel === channel);
    for (const { deliver, onPayload } of listening) {
      const delayMs = this.delay();
      if (delayMs === undefined) continue;
      this.#scheduler.after(delayMs, () => deliver(() => onPayload(payload)));
    }
    return listening.length > 0;
  }
}
