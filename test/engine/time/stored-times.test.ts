/**
 * Pins the bytes of records and the responses that carry times. Servers of different releases share
 * stores and clients, so a change to the snapshot is a change to the format or to the protocol.
 */
import { expect, test } from "vitest";
import type { ClockStep, Instant } from "../../../src/ports/clock.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import type { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

interface Case {
  /** How far into a second the first call comes. */
  readonly offsetMs: number;
  readonly seconds: number;
  readonly exact: boolean;
}

const cases: readonly Case[] = [
  { offsetMs: 0, seconds: 2, exact: false },
  { offsetMs: 999, seconds: 2, exact: false },
  { offsetMs: 300, seconds: 1.001, exact: true },
  // An exact lease that happens to end on a whole second.
  { offsetMs: 300, seconds: 1.7, exact: true },
];

class SettableClock extends ManualClock {
  steps: readonly ClockStep[] = [];
  shiftMs = 0;

  override wallMs(): Instant {
    return (super.wallMs() + this.shiftMs) as Instant;
  }
}

/** Collects the numbers in each response, and the records that changed since the one before. */
class Recording {
  readonly lines: string[] = [];
  readonly #last = new Map<string, string>();

  async add<Response>(label: string, store: ScriptedStore, call: Promise<Response>) {
    const response = await call;
    const numbers = JSON.stringify(response).match(/"\w+(Unix|Ms|Seconds)":[^,}]+/g) ?? [];
    this.lines.push(`${label} ${numbers.join(" ").replaceAll('"', "")}`.trim());
    for (const [name, { bytes }] of store.objects) {
      const text = printable(bytes);
      if (this.#last.get(name) !== text) this.lines.push(`  ${name} ${text}`);
      this.#last.set(name, text);
    }
    return response;
  }
}

function printable(bytes: Uint8Array): string {
  const hex = (byte: string): string => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return Buffer.from(bytes)
    .toString("latin1")
    .replace(/[^\x21-\x7e]/g, hex);
}

async function start({ offsetMs }: Case) {
  const clock = new SettableClock();
  const { engine, store } = testEngine({ clock });
  await clock.advance(offsetMs);
  const recording = new Recording();
  const record = <Response>(label: string, call: Promise<Response>): Promise<Response> =>
    recording.add(label, store, call);
  return { engine, clock, recording, record };
}

const txnId = "0000000000000000vvvg";
const noWait = { owner: "w", blockSeconds: -1, waitSeconds: -1 };

async function keyTimes(one: Case): Promise<string[]> {
  const { engine, clock, recording, record } = await start(one);
  const ttl = { ttlSeconds: one.seconds, exact: one.exact };
  const first = { ...noWait, ...ttl, key: "k", idempotencyKey: "0123456789abcdef", txnId };
  const lease = await record("acquire", engine.acquire(first));
  await record("attach", engine.attachments.attach({ ...lease, name: "a" }, Buffer.from("x")));
  await clock.advance(450);
  await record("renew", engine.keepAlive({ ...lease, ...ttl }));
  await record("status", engine.status({ key: "k" }));
  await record("overview", engine.observation.overview({}));
  await record("explain", engine.transactions.explain({ txnId }));
  await record("release", engine.release(lease));
  const next = await record("acquire", engine.acquire({ ...noWait, ...ttl, key: "k" }));
  clock.shiftMs = -60_250;
  await record("update, clock behind", engine.update(next, Buffer.from("1")));
  clock.steps = [{ atMs: clock.wallMs(), byMs: 90_500 }];
  clock.shiftMs += 90_500;
  await record("update, clock stepped", engine.update(next, Buffer.from("2")));
  await record("status", engine.status({ key: "k" }));
  const copy = await restored(await backupOf(engine), 100_700);
  await recording.add("restore", copy.store, Promise.resolve({}));
  return recording.lines;
}

async function messageTimes(one: Case): Promise<string[]> {
  const { engine, clock, recording, record } = await start(one);
  const { queues } = engine;
  const { seconds, exact } = one;
  const visibility = { queue: "q", visibilityTimeoutSeconds: seconds, exact };
  const extras = { dedupeKey: "d", dedupeWindowSeconds: seconds, ttlSeconds: 600 };
  await record("enqueue", queues.enqueue({ ...visibility, ...extras }, Buffer.from("x")));
  const dequeue = async (request: object) => {
    const [found] = await record("dequeue", queues.dequeue({ ...noWait, queue: "q", ...request }));
    if (found === undefined) throw new Error("a dequeue returns a delivery or throws");
    const { state } = found;
    return { ...found, stateLeaseId: state?.leaseId, stateFencingToken: state?.fencingToken };
  };
  const delivery = await dequeue({ ...visibility, withState: true });
  await clock.advance(450);
  const extension = { ...delivery, extendBySeconds: seconds, exact };
  const { metaEtag } = await record("extend", queues.extend(extension));
  await record("nack", queues.nack({ ...delivery, metaEtag, delaySeconds: seconds, exact }));
  await clock.advance(Math.ceil(seconds) * 1000);
  const again = await dequeue({ txnId, exact });
  await record("enqueue, staged", queues.enqueue({ queue: "q", txnId }, Buffer.from("y")));
  clock.steps = [{ atMs: clock.wallMs(), byMs: 90_500 }];
  clock.shiftMs += 90_500;
  await record("extend, clock stepped", queues.extend({ ...again, exact }));
  await record("ack", queues.ack(again));
  return recording.lines;
}

test("times are stored and answered as released", async () => {
  const lines: string[] = [];
  for (const one of cases) {
    lines.push(`# ${JSON.stringify(one)}`, ...(await keyTimes(one)), ...(await messageTimes(one)));
  }
  await expect(`${lines.join("\n")}\n`).toMatchFileSnapshot("stored-times.txt");
});
