/**
 * What mutual TLS and encryption at rest cost, each against a plain server in the same run: the
 * lock cycle on kept connections, and the memory that a body of 1 GiB takes. Arguments: rounds,
 * connections.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { HttpLockd } from "../src/client/transports/http/http-lockd.ts";
import { lockdProgram, type Measured, memoryGrowth, startLockd } from "./support/children.ts";
import type { LoadResult } from "./support/load.ts";
import { loadInChild } from "./support/load-in-child.ts";
import { median } from "./support/median.ts";

const rounds = Number(process.argv[2] ?? 15);
const connections = Number(process.argv[3] ?? 64);
const directory = mkdtempSync(path.join(tmpdir(), "lockd-bench-"));
for (const kind of ["ca", "server", "client"]) {
  const env = { ...process.env, LOCKD_CONFIG_DIR: directory };
  execFileSync(lockdProgram, ["auth", "new", kind], { env });
}
process.env.LOCKD_CLIENT_BUNDLE = path.join(directory, "client.pem");
const bundle = ["--bundle", path.join(directory, "server.pem")];
const servers = {
  plain: await startLockd(`disk://${directory}/a`),
  mTLS: await startLockd(`disk://${directory}/b`, [...bundle, "--disable-storage-encryption"]),
  encryption: await startLockd(`disk://${directory}/c`, [...bundle, "--disable-mtls"]),
};

async function cycles(): Promise<void> {
  // Many short rounds in alternating order, because the machine's speed drifts within seconds.
  const results: LoadResult[][] = [];
  for (let round = 0; round < rounds; round += 1) {
    const interleaved = <Item>(items: Item[]): Item[] =>
      round % 2 === 0 ? items : items.toReversed();
    const options = { connections, seconds: 1.5, cycle: "threeCalls" } as const;
    const each: LoadResult[] = [];
    for (const one of interleaved(Object.values(servers)))
      each.push(await loadInChild(one, options));
    results.push(interleaved(each));
  }
  for (const [at, name] of Object.keys(servers).entries()) {
    const of = (figure: (own: LoadResult, plain: LoadResult) => number): number =>
      median(results.map((round) => figure(round[at] as LoadResult, round[0] as LoadResult)));
    const rate = of((own) => own.cyclesPerSecond).toFixed(0);
    const ratio = of((own, plain) => own.cyclesPerSecond / plain.cyclesPerSecond).toFixed(2);
    const more = of((own, plain) => (own.cpuMicros - plain.cpuMicros) / 3).toFixed(0);
    console.log(`${name}: ${rate} cycles/s, ${ratio} x plain; ${more} us more CPU a request`);
  }
}

async function largeBody(server: Measured): Promise<string> {
  const size = 1024 ** 3;
  const chunk = Buffer.alloc(256 * 1024, "attachment ");
  async function* source(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < size; at += chunk.length) yield chunk;
  }
  const lockd = new HttpLockd({ endpoints: server.url, httpTimeoutMs: 600_000 });
  const lease = await lockd.acquire({ key: "large", owner: "bench", ttlSeconds: 1_800 });
  const address = { ...lease, name: "large.bin" };
  const from = performance.now();
  const [grown = 0] = await memoryGrowth([server], async () => {
    await lockd.attachments.attach(address, source());
    const { body } = await lockd.attachments.retrieve(address);
    let bytes = 0;
    for await (const part of body as AsyncIterable<Uint8Array>) bytes += part.length;
    if (bytes !== size) throw new Error(`${bytes} of ${size} bytes came`);
  });
  await lockd.close();
  return `${((performance.now() - from) / 1000).toFixed(1)} s, ${grown.toFixed(0)} MiB more memory`;
}

try {
  // First, while the servers' memory has not grown for other reasons.
  for (const name of ["plain", "encryption"] as const) {
    console.log(`${name}: 1 GiB in and out: ${await largeBody(servers[name])}`);
  }
  await cycles();
} finally {
  await Promise.all(Object.values(servers).map((server) => server.stop()));
  rmSync(directory, { recursive: true, force: true });
}
