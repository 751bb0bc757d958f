/**
 * The behavioural cases: one suite for every transport and store. Each case uses its own keys, so
 * they run concurrently.
 */
import { createHash, randomBytes } from "node:crypto";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LockdError } from "../../src/api/errors.ts";
import type { AcquireRequest, AcquireResult, LeaseAddress } from "../../src/api/keys.ts";
import type { Lockd } from "../../src/api/lockd.ts";
import { expectNothingOpen } from "../support/open-resources.ts";
import { until } from "../support/until.ts";

export interface OpenedLockd {
  readonly lockd: Lockd;
  readonly close: () => Promise<void>;
  /** The files of bodies and the requests that are still open. */
  readonly leftOpen?: () => readonly string[];
}

/**
 * Time limits for a client of the suites. Its server shares a process with 16 busy cases and
 * accepts one connection in each turn of the event loop, which on a loaded machine takes seconds.
 */
export const patient = {
  httpTimeoutMs: 120_000,
  keepAliveTimeoutMs: 120_000,
  closeTimeoutMs: 120_000,
};

export const longAgo = "0000000000000000000g";

export function addressOf(lease: AcquireResult): LeaseAddress & { key: string } {
  const { namespace, key, leaseId, txnId, fencingToken } = lease;
  return { namespace, key, leaseId, txnId, fencingToken };
}

export function json(value: unknown): Uint8Array {
  return Buffer.from(typeof value === "string" ? value : JSON.stringify(value));
}

export function sha256(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex");
}

export async function bytesOf(body: AsyncIterable<Uint8Array> | Uint8Array): Promise<Buffer> {
  if (body instanceof Uint8Array) return Buffer.from(body);
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks);
}

export function freshKey(name = "k"): string {
  return `${name}/${randomBytes(6).toString("hex")}`;
}

/** The code a call is refused with; "" when it is not. */
export async function refusal(call: Promise<unknown>): Promise<string> {
  try {
    await call;
    return "";
  } catch (error) {
    return error instanceof LockdError ? error.code : String(error);
  }
}

/**
 * True if a lease granted between `fromMs` and now expires `seconds` after its grant, however long
 * the call took. Expiry times are whole seconds on the engine's clock.
 */
export function lasts(seconds: number, endsAtUnix: number, fromMs: number): boolean {
  const grantedAtMs = (endsAtUnix - seconds) * 1_000;
  return grantedAtMs > fromMs - 1_500 && grantedAtMs < Date.now() + 1_500;
}

/**
 * Runs work that must finish within a short lease. If the machine was too slow, discards the
 * outcome and repeats the work with a longer lease.
 */
export async function inTime<T>(work: (ttlSeconds: number) => Promise<T>): Promise<T> {
  for (let ttlSeconds = 2; ; ttlSeconds *= 2) {
    const from = performance.now();
    const [done] = await Promise.allSettled([work(ttlSeconds)]);
    // Leases expire on whole seconds, so one may be up to a second shorter.
    const isInTime = performance.now() - from < (ttlSeconds - 1) * 1_000;
    if (!isInTime && ttlSeconds < 120) continue;
    if (done.status === "rejected") throw done.reason;
    return done.value;
  }
}

/** The lockd under test, with shortcuts for the steps that many cases share. */
export class LockdFixture {
  lockd!: Lockd;
  countsWaiters = true;

  acquire(request: AcquireRequest = {}): Promise<AcquireResult> {
    return this.lockd.acquire({
      key: freshKey(),
      owner: "w",
      ttlSeconds: 600,
      blockSeconds: -1,
      ...request,
    });
  }

  /** Shortens a long lease so that it expires. */
  async expire(lease: LeaseAddress & { readonly key: string }): Promise<void> {
    await this.lockd.keepAlive({ ...lease, ttlSeconds: 1 });
    await until(async () => !(await this.lockd.status(lease)).held);
  }

  /** Resolves when this many callers wait for the key; at once where they cannot be counted. */
  async waiters(key: string, count: number): Promise<void> {
    await until(async () => {
      const { waiters } = await this.lockd.status({ key });
      expect(waiters).toBe(this.countsWaiters ? count : undefined);
    });
  }

  /** Commits a state under a lease of its own. */
  async commit(key: string, value: unknown): Promise<void> {
    const lease = addressOf(await this.acquire({ key }));
    await this.lockd.update(lease, json(value));
    await this.lockd.release(lease);
  }

  async publicText(key: string): Promise<string | undefined> {
    const state = await this.lockd.get({ key, public: true });
    return state.exists ? (await bytesOf(state.body)).toString() : undefined;
  }

  async leasedText(lease: LeaseAddress): Promise<string | undefined> {
    const state = await this.lockd.get(lease);
    return state.exists ? (await bytesOf(state.body)).toString() : undefined;
  }
}

type Cases = (fixture: LockdFixture) => void;

/** Runs groups of cases against one set-up. */
export function describeLockd(
  name: string,
  open: () => Promise<OpenedLockd>,
  groups: readonly Cases[],
  { countsWaiters = true } = {},
): void {
  describe.concurrent(name, () => {
    const fixture = new LockdFixture();
    fixture.countsWaiters = countsWaiters;
    let opened: OpenedLockd | undefined;
    beforeAll(async () => {
      opened = await open();
      fixture.lockd = opened.lockd;
    });
    afterAll(async () => {
      await expectNothingOpen(opened?.leftOpen ?? (() => [])).finally(() => opened?.close());
    });
    for (const cases of groups) cases(fixture);
  });
}

export { describe, expect, test };
