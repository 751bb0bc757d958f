/** Bodies that are too large for a record, so that each is an object of its own in the store. */
import { randomUUID } from "node:crypto";
import type { AcquireRequest } from "../../../src/api/keys.ts";
import { addressOf, json, type LockdFixture } from "../lockd-suite.ts";

/** A JSON text that begins with its label. */
export function large(label: string, bytes = 9 * 1024): string {
  return JSON.stringify({ label, id: randomUUID(), fill: "x".repeat(bytes) });
}

export function labelOf(body: Buffer): string | undefined {
  return /^\{"label":"([^"]*)"/.exec(body.toString("latin1", 0, 200))?.[1];
}

/** Acquires a key and stages a state on it. */
export async function stage(fixture: LockdFixture, text: string, request: AcquireRequest = {}) {
  const lease = addressOf(await fixture.acquire(request));
  await fixture.lockd.update(lease, json(text));
  return lease;
}
