/**
 * Large states and attachments through a server on MinIO and on Azurite, sent from memory and as
 * streams of unknown length. The baseline is one PUT and one GET of the same bytes, straight to the
 * service.
 *
 * node bench/bucket-payloads.ts [MEGABYTES] [minio|azurite]
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { HttpLockd } from "../src/client/transports/http/http-lockd.ts";
import { openBlobs } from "../src/features/shared-log/storage/blobs/open-blobs.ts";
import { type LogUrl, parseStoreUrl } from "../src/storage/store-url.ts";
import { memoryGrowth, scratchDirectory, startLockd } from "./support/children.ts";
import { localBuckets } from "./support/local-buckets.ts";
import { median, timed } from "./support/median.ts";

const [, , megabytesText = "64", onlyStore] = process.argv;
const rounds = 5;
const chunkBytes = 256 * 1024;
const row = JSON.stringify({ id: 1, name: "customer", tags: ["a", "bb"], note: "x".repeat(120) });
const rowCount = Math.round((Number(megabytesText) * 1e6) / (row.length + 1));
const payload = Buffer.from(`[${Array(rowCount).fill(row).join()}]`);
process.env.LOCKD_CACHE_DIR = scratchDirectory();

async function* streamed(): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < payload.length; at += chunkBytes) {
    yield payload.subarray(at, at + chunkBytes);
  }
}

async function readWhole(body: Uint8Array | AsyncIterable<Uint8Array> | undefined): Promise<void> {
  let bytes = 0;
  for await (const chunk of body instanceof Uint8Array ? [body] : (body ?? [])) {
    bytes += chunk.length;
  }
  assert.equal(bytes, payload.length);
}

async function measure(url: string): Promise<void> {
  const server = await startLockd(url);
  const blobs = await openBlobs(parseStoreUrl(url) as LogUrl, {});
  const lockd = new HttpLockd({ endpoints: server.url, httpTimeoutMs: 120_000 });
  const lease = await lockd.acquire({ key: "large", owner: "bench", ttlSeconds: 1_800 });
  const attachment = { ...lease, name: "large.bin" };
  let object = "";
  // The first transfer of each direction is its baseline.
  const directions: Record<string, () => Promise<unknown>>[] = [
    {
      "one PUT": async () => {
        object = `baseline/${randomUUID()}`;
        assert.ok((await blobs.create(object, payload)).made);
      },
      "update from memory": () => lockd.update(lease, payload),
      "update from a stream": () => lockd.update(lease, streamed()),
      "attachment from a stream": () => lockd.attachments.attach(attachment, streamed()),
    },
    {
      "one GET": async () => readWhole((await blobs.get(object)).blob?.bytes),
      "get of the state": async () => readWhole((await lockd.get(lease)).body),
      "get of the attachment": async () =>
        readWhole((await lockd.attachments.retrieve(attachment)).body),
    },
  ];
  for (const direction of directions) {
    const transfers = Object.entries(direction).map(([name, run]) => {
      return { name, run, times: [] as number[] };
    });
    const [grown = 0] = await memoryGrowth([server], async () => {
      for (let round = 0; round < rounds; round += 1) {
        for (const { run, times } of transfers) times.push(await timed(run));
      }
    });
    const baselineMs = median(transfers[0]?.times ?? []);
    for (const { name, times } of transfers) {
      const speed = (payload.length / 1_000 / median(times)).toFixed(0);
      console.log(`  ${name}: ${speed} MB/s, ${(baselineMs / median(times)).toFixed(2)} x`);
    }
    console.log(`  the server's memory grew by ${grown.toFixed(0)} MiB`);
  }
  await Promise.all([lockd.close(), blobs.close(), server.stop()]);
}

for await (const { name, url } of localBuckets(onlyStore)) {
  console.log(`${name}, ${(payload.length / 1e6).toFixed(0)} MB, median of ${rounds}`);
  await measure(url);
}
