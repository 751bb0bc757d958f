/** Has a release store all its samples in one store, and then crash. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import type { Lockd } from "../../../src/api/lockd.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import type { EncryptionOptions } from "../../../src/ports/encryption-options.ts";
import type { Store } from "../../../src/ports/store.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import type { Notes } from "../fixture.ts";
import { isSince, samplesOf, stepSamples } from "../samples/samples.ts";
import type { ReleasedCode } from "./released-code.ts";

interface Place {
  readonly url: string;
  readonly isLog: boolean;
  readonly encryption: EncryptionOptions;
}

/** The store is still open, so a copy of its files is what a crash would leave. */
interface Crashed extends AsyncDisposable {
  readonly notes: Notes;
  readonly backup: Buffer | undefined;
}

export async function fillStore(code: ReleasedCode, place: Place): Promise<Crashed> {
  const { url, isLog, encryption } = place;
  const samples: Notes["samples"] = {};
  const storeStep = async (name: keyof typeof stepSamples, lockd: Lockd): Promise<void> => {
    samples[name] = await stepSamples[name].store(lockd);
  };
  const lockd = new code.LocalLockd({ store: url, encryption });
  if (isSince(code.release, "0.2.0")) {
    const lost = new code.LocalLockd({ store: "mem://" });
    await storeStep("a restored key, and the restore's floor", lost);
    await lockd.backups.restore({}, await buffer(await lost.backups.save({})));
    await lost.close();
  }
  for (const [name, sample] of samplesOf(code.release)) {
    if (!(name in stepSamples)) samples[name] = (await sample.store(lockd)) ?? null;
  }
  await storeStep("a commit that is decided, but not applied", lockd);
  await lockd.close();

  let store = await code.openStore(url, { accessMode: "exclusive", encryption });
  let engine = await engineOn(code, store);
  if (isSince(code.release, "0.4.0")) {
    await storeStep("a retention, and the floors of a deleted key", engine);
    while (await store.get("k/retained/deleted")) {
      await sleep(500);
      await engine.sweep({ opsMax: 1_000, signal: undefined });
    }
  }
  // The owner's claim and its end have made checkpoints of a log. Further frames must follow them.
  await engine.close();
  store = await code.openStore(url, {
    accessMode: isLog ? "multi-process" : "exclusive",
    encryption,
  });
  const txnId = samples["a commit that is decided, but not applied"] as string;
  const crash = crashesAfterDeciding(store, txnId);
  engine = await engineOn(code, crash.store);
  await storeStep("the last commit before a crash", engine);
  void engine.transactions.decide({ txnId, state: "commit" }).catch(() => {});
  await crash.happened;
  assert.match(Buffer.from((await store.get(`t/${txnId}`))?.bytes ?? []).toString(), /commit/);
  crash.heal();
  const backup = isSince(code.release, "0.2.0")
    ? await buffer(await engine.backups.save({}))
    : undefined;
  return {
    notes: { madeAtMs: Date.now(), samples },
    backup,
    [Symbol.asyncDispose]: () => store.close(),
  };
}

async function engineOn(code: ReleasedCode, store: Store): Promise<Engine> {
  const backendHash = Buffer.from((await store.get(".lockd/backend-id"))?.bytes ?? []).toString();
  return new code.Engine({
    store,
    clock: new code.SystemClock(),
    random: code.systemRandom(),
    telemetry: silentTelemetry,
    transactions: { backendHash },
    defaultNamespace: "default",
    jsonBytesMax: 1_000_000,
    defaultTtlSeconds: 30,
    maxTtlSeconds: 1_800,
    acquireBlockSeconds: 60,
  });
}

/**
 * A store that takes no write after the outcome of this transaction. Until `heal`, one participant
 * seems damaged, which makes the engine write the outcome apart from its effects. Otherwise only a
 * transaction of hundreds of keys would.
 */
function crashesAfterDeciding(inner: Store, txnId: string) {
  const { promise: happened, resolve } = Promise.withResolvers<void>();
  let damaged: string | undefined = "k/default/decided/b";
  let hasCrashed = false;
  const read = (name: string, found: Awaited<ReturnType<Store["get"]>>) =>
    found && name === damaged ? { ...found, bytes: Buffer.from("damaged") } : found;
  const changed: Partial<Store> = {
    get: async (name) => read(name, await inner.get(name)),
    getMany: async (names) =>
      (await inner.getMany(names)).map((found, at) => read(names[at] ?? "", found)),
    async apply(batch) {
      if (hasCrashed) return await new Promise(() => {});
      hasCrashed = batch.some(({ name }) => name === `t/${txnId}`);
      const result = await inner.apply(batch);
      if (hasCrashed) resolve();
      return result;
    },
  };
  const store = new Proxy(inner, {
    get(target, name: keyof Store) {
      const value = changed[name] ?? target[name];
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  const heal = (): void => {
    damaged = undefined;
  };
  return { store, happened, heal };
}

/** Leaves out the socket, and the reserve: megabytes of random bytes, which lockd writes again. */
export function copyStore(from: string, to: string): void {
  const filter = (file: string): boolean => !/lockd\.(reserve|sock)$/.test(file);
  cpSync(from, to, { recursive: true, preserveTimestamps: true, filter });
}
