/** Steps that the stories about waiting share. */
import type { AcquireRequest, AcquireResult } from "../../src/api/lockd.ts";
import type { Engine } from "../../src/engine/engine.ts";
import { recordName } from "../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../src/engine/keys/record-codec.ts";
import { settled } from "../support/manual-clock.ts";
import type { Script, ScriptedStore } from "../support/scripted-store.ts";

export const stores = [
  ["an exclusive store", true],
  ["a shared store", false],
] as const;

export const idempotencyKey = "the-waiter's-own-key";

/** A call that may still be waiting. */
export interface Pending<Result> {
  result?: Result;
  error?: unknown;
  abort(): Promise<void>;
}

export async function started<Result>(
  call: (signal: AbortSignal) => Promise<Result>,
): Promise<Pending<Result>> {
  const leaving = new AbortController();
  const pending: Pending<Result> = {
    abort: () => {
      leaving.abort(new Error("gone"));
      return settled();
    },
  };
  call(leaving.signal).then(
    (result) => Object.assign(pending, { result }),
    (error: unknown) => Object.assign(pending, { error }),
  );
  await settled();
  return pending;
}

export function hold(engine: Engine, request: AcquireRequest = {}): Promise<AcquireResult> {
  return engine.acquire({ key: "k", owner: "holder", blockSeconds: -1, ...request });
}

export function waitFor(
  engine: Engine,
  owner: string,
  request: AcquireRequest = {},
): Promise<Pending<AcquireResult>> {
  return started((signal) => engine.acquire({ key: "k", owner, ...request }, { signal }));
}

/** Releases the lease that a waiter has got. */
export async function finish(engine: Engine, { result }: Pending<AcquireResult>): Promise<void> {
  if (result === undefined) throw new Error("the waiter has no lease");
  await engine.release(result);
  await settled();
}

/** The owner of the stored lease, whatever any engine believes. */
export function storedOwner(store: ScriptedStore, key = "k"): string | undefined {
  const name = recordName("default", key);
  const stored = store.objects.get(name);
  return stored && decodeRecord(name, stored.bytes).record.lease?.owner;
}

/** Delays the next write until the returned function is called. */
export function delayWrite(
  store: ScriptedStore,
  next: Script = { kind: "work" },
): () => Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  store.scripts.push({ kind: "wait", until: promise, next });
  return () => {
    resolve();
    return settled();
  };
}
