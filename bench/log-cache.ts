/**
 * Time and memory of one process on a large shared log. Each run does one thing; keys come from the
 * environment, and an empty LOCKD_CACHE_DIR makes a start a cold one.
 *
 * node bench/log-cache.ts STORE fill RECORDS | server | command | body MEBIBYTES
 */
import { randomBytes, randomUUID } from "node:crypto";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { absentRecord, recordName } from "../src/engine/keys/key-record.ts";
import { encodeRecord } from "../src/engine/keys/record-codec.ts";
import type { Store } from "../src/ports/store.ts";
import { openStore } from "../src/storage/open.ts";

const [, , url = "", task = "server", amount = "0"] = process.argv;
const stalls = monitorEventLoopDelay();
stalls.enable();

async function measured<T>(title: string, work: () => Promise<T>): Promise<T> {
  const fromMs = performance.now();
  const cpu = process.cpuUsage();
  stalls.reset();
  const result = await work();
  const { user, system } = process.cpuUsage(cpu);
  const figures = {
    ms: performance.now() - fromMs,
    "ms of CPU": (user + system) / 1000,
    "ms longest stall": stalls.max / 1e6,
    "MiB at most": process.resourceUsage().maxRSS / 1024,
  };
  const shown = Object.entries(figures).map(([unit, value]) => `${value.toFixed(0)} ${unit}`);
  console.log(`${title}: ${shown.join(", ")}`);
  return result;
}

/** Keys with a state of about 200 bytes, in no order. */
async function fill(store: Store, count: number): Promise<void> {
  const step = () => {
    const bytes = Buffer.from(JSON.stringify({ id: randomUUID(), note: "some words ".repeat(14) }));
    const location = { kind: "inline", bytes } as const;
    const state = { etag: randomBytes(32).toString("hex"), size: bytes.length, location };
    const record = encodeRecord({ ...absentRecord, version: 1, state }, randomUUID());
    const name = recordName("default", randomUUID());
    return { kind: "put", name, bytes: record, when: { kind: "any" } } as const;
  };
  for (let left = count; left > 0; left -= 2_000) {
    await store.apply(Array.from({ length: Math.min(left, 2_000) }, step));
  }
}

async function body(store: Store, mebibytes: number): Promise<void> {
  const name = `b/${randomUUID()}`;
  const chunk = randomBytes(64 * 1024);
  async function* source(): AsyncGenerator<Uint8Array> {
    for (let count = 0; count < mebibytes * 16; count += 1) yield chunk;
  }
  const { size } = await measured("write", () => store.putStream(name, source()));
  await measured("read", async () => {
    let left = size;
    for await (const bytes of (await store.getStream(name))?.body ?? []) left -= bytes.length;
    if (left !== 0) throw new Error(`${left} bytes are missing`);
  });
}

/** Waits for the checkpoint that a claim makes due. */
async function checkpointed({ log }: Store): Promise<void> {
  const frame = log?.status().frame ?? 0;
  while (log?.ended.aborted === false && log.status().checkpoint < frame) await sleep(20);
}

const accessMode = task === "command" ? "multi-process" : "exclusive";
const store = await measured("open", () => openStore(url, { accessMode }));
if (task === "fill") await measured("fill", () => fill(store, Number(amount)));
if (task === "server") await measured("checkpoint", () => checkpointed(store));
if (task === "body") await body(store, Number(amount));
await measured("close", () => store.close());
