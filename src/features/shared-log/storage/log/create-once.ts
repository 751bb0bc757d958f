/**
 * Probes the one guarantee that the log needs of a store: a name can be created only once. Some
 * stores accept the condition and ignore it. There, two writers would both be granted the same
 * lease.
 */

import { failure } from "../../../../api/errors.ts";
import { otherLocks } from "../../../../platform/text.ts";
import { StoreUnfitError } from "../../../../storage/store-checks.ts";
import type { Blob } from "../blobs/blobs.ts";
import type { LogNode } from "./log-handle.ts";
import type { LogRequests, RequestOptions } from "./log-requests.ts";
import { checkReachable } from "./open-handle.ts";

export const probePrefix = "lockd-diagnostics/";

/** A younger probe may belong to a check that is running, which would fail without it. */
export const leftoverMs = 10 * 60_000;

/** Stores report whole seconds. */
const resolutionMs = 1_000;

/**
 * An owner stops serving reads a fifth of its lease early. Clock skew may use up half of that
 * margin.
 */
const leasePerSkew = 10;

/** A lost request looks like a refusal, so a taken name is tried more than once. */
const laterCreates = 2;

const deleteMsMax = 5_000;

/** One run of probes. It remembers the names it used, and what the store's clocks showed. */
export class StoreProbe {
  readonly names: string[] = [];
  readonly #requests: LogRequests;
  readonly #requestOptions: RequestOptions;
  /** Bounds on the store's time minus this machine's uptime. They cross if its clocks differ. */
  #offsetMinMs = -Infinity;
  #offsetMaxMs = Infinity;

  constructor(requests: LogRequests, requestOptions: RequestOptions) {
    this.#requests = requests;
    this.#requestOptions = requestOptions;
  }

  newName(): string {
    const name = probePrefix + this.#requests.ports.random.uuid();
    this.names.push(name);
    return name;
  }

  /** What `name` holds, which was created no earlier than `sinceUpMs`. @throws StoreFailure */
  async read(name: string, sinceUpMs: number): Promise<Blob | undefined> {
    const sentUpMs = this.#requests.clock.upMs();
    const { at, blob } = await this.#requests.get(name, undefined, this.#requestOptions);
    this.#observeStoreTime(at, sentUpMs);
    if (blob !== undefined) this.#observeStoreTime(blob.written, sinceUpMs);
    return blob;
  }

  /**
   * Creates one name twice at once, and then again. `made: false` proves nothing, as the response
   * may have been lost, so the content of the object decides.
   * @throws StoreUnfitError, StoreFailure
   */
  async createOnce(): Promise<undefined> {
    const requests = this.#requests;
    const sinceUpMs = requests.clock.upMs();
    const race = (): Promise<{ name: string; content: string }> => this.#race(sinceUpMs);
    const { name, content } = await requests.withRetries(
      "create",
      probePrefix,
      this.#requestOptions,
      race,
    );
    for (let count = 0; count < laterCreates; count += 1) {
      const { made } = await this.#create(name, "later");
      if (made) throw this.#unfitError("a name that was taken was created again");
    }
    if ((await this.read(name, sinceUpMs))?.bytes.toString() !== content) {
      throw this.#unfitError("a write that was not accepted changed what was there");
    }
  }

  /**
   * Compares the times that the store has reported so far with each other. This machine's clock
   * does not matter to the log.
   * @returns a remark, if any
   * @throws StoreUnfitError
   */
  clockSkew(leaseMs: number): string | undefined {
    const skewMs = this.#offsetMinMs - this.#offsetMaxMs;
    if (skewMs > resolutionMs) {
      const text = `the store's own clocks differ by ${(skewMs / 1000).toFixed(1)} s or more`;
      if (skewMs * leasePerSkew <= leaseMs) return `${text}, which ha-lease-ttl allows for`;
      const seconds = Math.ceil((skewMs + 2 * resolutionMs) / 1000) * leasePerSkew;
      const fix = "stop all holders and synchronize the clocks of its servers";
      throw new StoreUnfitError(text, `${fix}, or set ha-lease-ttl to ${seconds}s`);
    }
    const { upMs, wallMs } = this.#requests.ports.machine.read();
    const offMs = Math.max(wallMs - upMs - this.#offsetMaxMs, this.#offsetMinMs - (wallMs - upMs));
    if (offMs <= resolutionMs) return undefined;
    return `this machine's clock is ${Math.round(offMs / 1000)} s off; lockd goes by the store's`;
  }

  /** Has a time limit of its own, since it also follows an abort. @throws StoreFailure */
  async remove(more: readonly string[] = []): Promise<void> {
    const text = `no response within ${deleteMsMax / 1000} s`;
    const { timer, signal } = this.#requests.deadline(deleteMsMax, text);
    await this.#requests.delete([...this.names, ...more], signal).finally(() => timer.cancel());
  }

  async #race(sinceUpMs: number): Promise<{ name: string; content: string }> {
    const name = this.newName();
    const bodies = ["first", "second"];
    // Waits for both, so that neither is in flight when the probe is deleted.
    const settled = await Promise.allSettled(bodies.map((body) => this.#create(name, body)));
    const results = settled.map((one) => {
      if (one.status === "rejected") throw one.reason;
      return one.value;
    });
    const winners = bodies.filter((_, at) => results[at]?.made);
    if (winners.length > 1) throw this.#unfitError("two writers at once both created one name");
    const content = (await this.read(name, sinceUpMs))?.bytes.toString();
    if (winners.length > 0 && content !== winners[0]) {
      throw this.#unfitError(
        `a name that was just created was ${content ? "overwritten" : "not found"}`,
      );
    }
    if (content !== undefined) return { name, content };
    throw this.#requests.notCreatedError(name, results.find((one) => !one.made) ?? { why: "" });
  }

  async #create(name: string, text: string) {
    const sentUpMs = this.#requests.clock.upMs();
    const created = await this.#requests.create(
      name,
      Buffer.from(text),
      this.#requestOptions.signal,
    );
    if (created.made) this.#observeStoreTime(created.at, sentUpMs);
    return created;
  }

  /** A clock of the store showed `at` between `sentUpMs` and now. */
  #observeStoreTime(at: number, sentUpMs: number): void {
    this.#offsetMinMs = Math.max(this.#offsetMinMs, at - this.#requests.clock.upMs());
    this.#offsetMaxMs = Math.min(this.#offsetMaxMs, at + resolutionMs - sentUpMs);
  }

  #unfitError(what: string): StoreUnfitError {
    const { label } = this.#requests.ports.blobs;
    const fix = label.startsWith("disk:")
      ? "use a file system with atomic hard links, such as NFS, or a bucket"
      : "upgrade the service, or use one that honours If-None-Match, as must any proxy before it";
    const text = `${label} cannot keep two writers apart: ${what}`;
    return new StoreUnfitError(text, `${fix}; ${otherLocks}`);
  }
}

/**
 * Refuses a store that the log cannot rely on. Runs before a store is created and when a server
 * starts.
 * @param leaseMs a server's lease time; without it the clocks are not checked
 * @throws verify_failed; StoreFailure if the store cannot be reached or written
 */
export async function verifyAtStart(
  { requests }: Pick<LogNode, "requests">,
  { leaseMs, signal }: { readonly leaseMs?: number; readonly signal?: AbortSignal } = {},
): Promise<void> {
  const { blobs, telemetry } = requests.ports;
  const sys = "storage.backend.core";
  const probe = new StoreProbe(requests, { signal });
  // Fails fast at a wrong address. A store that is being created has been reached already.
  if (leaseMs !== undefined) await checkReachable({ requests }, signal);
  let check = "ConditionalPut";
  try {
    await probe.createOnce();
    check = "ClockSkew";
    const remark = leaseMs === undefined ? undefined : probe.clockSkew(leaseMs);
    if (remark !== undefined) telemetry.warn(sys, "storage.clock.skew", { detail: remark });
  } catch (error) {
    if (!(error instanceof StoreUnfitError)) throw error;
    const { message, fix } = error;
    const kind = blobs.label.split(":")[0];
    throw failure(
      "verify_failed",
      `${kind} store verification failed: ${check}: ${message}; ${fix}`,
    );
  } finally {
    await probe.remove().catch((error: unknown) => {
      telemetry.warn(sys, "storage.probe.left", { error: String(error) });
    });
  }
}
