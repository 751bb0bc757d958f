/** What a sample is, and the calls that samples share. They use no code of this checkout. */
import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import type { AcquireRequest, BodyOut, Lockd } from "../../../src/api/lockd.ts";
import type { Delivery, DequeueRequest } from "../../../src/api/queues.ts";
import type { Release } from "../../support/releases.ts";

/** Something that a release stores, and that this checkout must find again. */
export interface Sample<Notes = unknown> {
  readonly since: Release;
  /** Runs on the release. It returns what the release has chosen, such as ids, as plain JSON. */
  store(lockd: Lockd): Promise<Notes>;
  /** Runs on this checkout, and may change what the sample has stored. */
  check(lockd: Lockd, notes: Notes, situation: Situation): Promise<void>;
  /** True if `check` needs a deadline that has not passed. */
  readonly expires?: true;
}

export interface Situation {
  /** A restore ends leases, rolls back what is undecided, and raises tokens and versions. */
  readonly isRestored: boolean;
}

/** Infers the type of the notes. */
export const sample = <Notes>(definition: Sample<Notes>): Sample<Notes> => definition;

/** Seconds. The checks run at a fixed time that is well within this. */
export const long = 1_500;

/** Too large to be part of its record. */
export const largeText = "größer ".repeat(920);

export const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

export async function textOf(body: BodyOut): Promise<string> {
  return body instanceof Uint8Array ? Buffer.from(body).toString() : await text(body);
}

/** Compares only the fields that `expected` has. */
export const assertHas = assert.partialDeepStrictEqual;

export async function acquire(lockd: Lockd, key: string, more: AcquireRequest = {}) {
  const request = { key, owner: "maker", ttlSeconds: long, blockSeconds: -1, ...more };
  const { namespace, leaseId, fencingToken, txnId } = await lockd.acquire(request);
  return { namespace, key, leaseId, fencingToken, txnId };
}

export async function stage(lockd: Lockd, key: string, state: unknown, more?: AcquireRequest) {
  const lease = await acquire(lockd, key, more);
  const { newVersion: version, newStateEtag: etag } = await lockd.update(lease, json(state));
  return { ...lease, version, etag };
}

export async function commit(lockd: Lockd, key: string, state: unknown, more?: AcquireRequest) {
  const lease = await stage(lockd, key, state, more);
  await lockd.release(lease);
  return lease;
}

/** The committed state; undefined if there is none. */
export async function stateOf(lockd: Lockd, key: string, namespace?: string): Promise<unknown> {
  const { exists, body } = await lockd.get({ key, namespace, public: true });
  return exists ? JSON.parse(await textOf(body)) : undefined;
}

/** Asserts that the key is free, that its token and version rise, and that it takes a state. */
export async function assertGoesOn(
  lockd: Lockd,
  last: { namespace: string; key: string; fencingToken: number; version: number },
): Promise<void> {
  const { namespace, key } = last;
  const next = await commit(lockd, key, { written: "today" }, { namespace });
  assert(next.fencingToken > last.fencingToken, `the token fell to ${next.fencingToken}`);
  assert(next.version > last.version, `the version fell to ${next.version}`);
  assert.deepEqual(await stateOf(lockd, key, namespace), { written: "today" });
}

export type Taken = Omit<Delivery, "payload"> & { readonly payload: string };

/** The messages that are ready, in the order of their delivery. */
export async function take(lockd: Lockd, queue: string, more: DequeueRequest = {}) {
  const request = { queue, owner: "maker", waitSeconds: -1, visibilityTimeoutSeconds: long };
  const deliveries = await lockd.queues.dequeue({ ...request, ...more }).catch((error) => {
    if (error.code === "waiting") return [];
    throw error;
  });
  const taken: Taken[] = [];
  for (const one of deliveries) taken.push({ ...one, payload: await textOf(one.payload) });
  return taken;
}

export async function takeOne(lockd: Lockd, queue: string, more?: DequeueRequest): Promise<Taken> {
  return (await take(lockd, queue, more))[0] ?? assert.fail(`${queue} has no ready message`);
}

/** Acknowledges every message that can be delivered, and returns the payloads. */
export async function drain(lockd: Lockd, queue: string): Promise<string[]> {
  const [next] = await take(lockd, queue);
  if (next === undefined) return [];
  await lockd.queues.ack(next);
  return [next.payload, ...(await drain(lockd, queue))];
}
