/**
 * Notifications between the processes of a log without an owner. They are sent after the write and
 * apart from it, so they cannot fail it. Whoever receives one only reads the log earlier than its
 * next poll would, so a lost, late or forged notification does no harm.
 *
 * Any role of a database may listen. So the channel and the topics are hashed with the id of the
 * store, which only its readers know.
 */
import { createHash } from "node:crypto";
import { pause, type ScheduledCall, within } from "../../../../ports/clock.ts";
import type { Notifications, Subscription } from "../../../../ports/shared-log.ts";
import type { Channels, LogPorts } from "./log-ports.ts";
import type { LogWriter } from "./log-writer.ts";

/** The pause after a notification, by what became of it. The topics meanwhile share the next. */
const gapMs = { heard: 20, unheard: 200, failed: 2_000 };

/** With more topics than this, a notification stands for all. */
const topicsMax = 1_000;
const allTopics = "*";

/** Hex digits of a topic's hash. A collision costs one needless read. */
const topicDigits = 6;

/** How long closing waits for the last notification. */
const closeMsMax = 200;

/** The connection stays for this long after the last waiter has left. */
const lingerMs = 10_000;

/** The pause before the next connection doubles between these bounds. */
const reconnectMs = { min: 250, max: 30_000 };

/** The longest delay after one wake-up that brought nothing. Each further one doubles it. */
const firstDelayMs = 10;

/** A waiter subscribes within this time of its last read, and may have missed what came between. */
const subscribeMsMax = 1_000;

interface Subscriber {
  readonly wake: () => void;
  readonly delayMsMax: number;
  /** Wake-ups since the last that brought something. */
  misses: number;
  isWaiting: boolean;
  isClosed?: true;
}

export class LogNotifications implements Notifications {
  readonly #writer: LogWriter;
  readonly #ports: LogPorts;
  readonly #channels: Channels;
  readonly #channel: string;
  /** Begins each payload, so that this process knows its own. */
  readonly #sender: string;
  readonly #closing = new AbortController();
  readonly #unsent = new Set<string>();
  #sending: Promise<void> | undefined;
  #sendAtMs = 0;
  /** By the hash of their topic. */
  readonly #subscribers = new Map<string, Set<Subscriber>>();
  /** The subscribers that have been notified, and not woken yet. */
  readonly #notified = new Set<Subscriber>();
  #heardAtMs = Number.NEGATIVE_INFINITY;
  #nextRead: { readonly timer: ScheduledCall; readonly delayMsMax: number } | undefined;
  #listening: AbortController | undefined;
  #linger: ScheduledCall | undefined;

  constructor(writer: LogWriter, channels: Channels) {
    const { node, ended } = writer.handle;
    this.#writer = writer;
    this.#ports = node.requests.ports;
    this.#channels = channels;
    this.#channel = this.#hashOf("", 16);
    this.#sender = this.#hashOf(node.writer, 16);
    ended.addEventListener("abort", () => this.#stopListening());
  }

  notify(topic: string): void {
    if (this.#unsent.size <= topicsMax) this.#unsent.add(topic);
    this.#sending ??= this.#sendAll();
  }

  subscribe(topic: string, wake: () => void, delayMsMax: number): Subscription {
    const subscriber: Subscriber = { wake, delayMsMax, misses: 0, isWaiting: true };
    const hash = this.#hashOf(topic, topicDigits);
    this.#subscribers.set(hash, (this.#subscribers.get(hash) ?? new Set()).add(subscriber));
    this.#linger?.cancel();
    if (this.#listening === undefined && !this.#writer.handle.ended.aborted) void this.#listen();
    if (this.#nowMs() - this.#heardAtMs < subscribeMsMax) this.#mark(subscriber);
    return {
      found() {
        subscriber.misses = 0;
      },
      setWaiting: (isWaiting) => {
        subscriber.isWaiting = isWaiting;
        if (this.#notified.has(subscriber)) this.#mark(subscriber);
      },
      close: () => this.#unsubscribe(hash, subscriber),
    };
  }

  /** Sends what is left without a pause. Never rejects. */
  async flush(): Promise<void> {
    this.#closing.abort();
    if (this.#sending !== undefined) await within(this.#ports.machine, closeMsMax, this.#sending);
  }

  async #sendAll(): Promise<void> {
    const { ended } = this.#writer.handle;
    do {
      // Even a pause of 0 lets the caller's next write have a connection first. A short pause keeps
      // the process alive, for a program that ends without closing its client.
      const waitMs = Math.max(0, this.#sendAtMs - this.#nowMs());
      if (waitMs > gapMs.heard) await pause(this.#ports.machine, waitMs, this.#closing.signal);
      else await this.#ports.pause(waitMs, this.#closing.signal).catch(() => {});
      const topics = [...this.#unsent];
      this.#unsent.clear();
      const hashes =
        topics.length > topicsMax
          ? [allTopics]
          : topics.map((one) => this.#hashOf(one, topicDigits));
      const sent = this.#channels.send(this.#channel, [this.#sender, ...hashes].join(" "), ended);
      const outcome = await sent.catch(() => "failed" as const);
      this.#sendAtMs = this.#nowMs() + gapMs[outcome];
    } while (this.#unsent.size > 0);
    this.#sending = undefined;
  }

  async #listen(): Promise<void> {
    const { machine, random } = this.#ports;
    this.#listening = new AbortController();
    const { signal } = this.#listening;
    let pauseMs = reconnectMs.min;
    const onListening = (): void => {
      pauseMs = reconnectMs.min;
      // Nothing has reported what was written before.
      this.#hear([allTopics]);
    };
    const onPayload = (payload: string): void => {
      const [sender, ...hashes] = payload.split(" ");
      if (sender !== this.#sender) this.#hear(hashes);
    };
    while (!signal.aborted) {
      const listening = this.#channels.listen(this.#channel, { onListening, onPayload }, signal);
      if ((await listening.catch(() => undefined)) !== undefined) pauseMs = reconnectMs.max;
      await pause(machine, pauseMs * (1 - random.fraction() / 2), signal);
      pauseMs = Math.min(2 * pauseMs, reconnectMs.max);
    }
  }

  #hear(hashes: readonly string[]): void {
    this.#heardAtMs = this.#nowMs();
    for (const hash of hashes.includes(allTopics) ? this.#subscribers.keys() : hashes) {
      for (const subscriber of this.#subscribers.get(hash) ?? []) this.#mark(subscriber);
    }
  }

  /**
   * Schedules one read for all who are notified. Processes that keep finding nothing draw from ever
   * longer delays, so that one of them usually has the key or the job before the others look.
   */
  #mark(subscriber: Subscriber): void {
    const { machine, random } = this.#ports;
    const { misses, isWaiting } = subscriber;
    this.#notified.add(subscriber);
    const doubled = misses === 0 ? 0 : firstDelayMs * 2 ** (misses - 1);
    const delayMsMax = Math.min(doubled, subscriber.delayMsMax);
    if (!isWaiting || delayMsMax >= (this.#nextRead?.delayMsMax ?? Infinity)) return;
    this.#nextRead?.timer.cancel();
    const timer = machine.schedule(delayMsMax * random.fraction(), () => void this.#read());
    this.#nextRead = { timer, delayMsMax };
  }

  async #read(): Promise<void> {
    this.#nextRead = undefined;
    const woken = [...this.#notified].filter(({ isWaiting }) => isWaiting);
    if (woken.length === 0) return;
    for (const subscriber of woken) {
      this.#notified.delete(subscriber);
      subscriber.misses += 1;
    }
    try {
      await this.#writer.catchUp();
    } catch {
      // The waiters' own polls report the failure.
      return;
    }
    for (const subscriber of woken) if (!subscriber.isClosed) subscriber.wake();
  }

  #unsubscribe(hash: string, subscriber: Subscriber): void {
    const subscribers = this.#subscribers.get(hash);
    if (subscribers?.delete(subscriber) !== true) return;
    subscriber.isClosed = true;
    this.#notified.delete(subscriber);
    if (subscribers.size === 0) this.#subscribers.delete(hash);
    if (this.#subscribers.size > 0 || this.#listening === undefined) return;
    this.#linger = this.#ports.machine.schedule(lingerMs, () => this.#stopListening());
  }

  #stopListening(): void {
    this.#linger?.cancel();
    this.#listening?.abort();
    this.#listening = undefined;
  }

  #hashOf(text: string, digits: number): string {
    const salted = `${this.#writer.handle.position.storeId} ${text}`;
    return createHash("sha256").update(salted).digest("hex").slice(0, digits);
  }

  #nowMs(): number {
    return this.#ports.machine.monotonicMs();
  }
}
