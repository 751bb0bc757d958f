/**
 * Checks after the faults have stopped: every waiter is served, every lease can be taken, all nodes
 * agree with the store, and nothing is left behind.
 */
import {
  type KeyRecord,
  recordName,
  recordPrefix,
  referencedObjects,
  stateObjectPrefix,
} from "../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../src/engine/keys/record-codec.ts";
import type { AcquireCall, Outcome } from "./calls.ts";
import { filesText } from "./files.ts";
import { maxTtlSeconds, type SimNode } from "./node.ts";
import { sha256 } from "./response.ts";
import type { Simulation } from "./simulation.ts";

/** Virtual milliseconds within which a waiter is served once the key is free. */
export const servedWithinMs = 3_000;
/** Virtual milliseconds after which every call of the clients is over, hung ones included. */
const settleMs = 90_000;
/** Longest jump of a clock: a lease granted by a clock that was ahead lasts so much longer. */
const jumpMsMax = 86_400_000 * 30;

export async function converge(simulation: Simulation): Promise<void> {
  const { scheduler } = simulation;
  await scheduler.run(scheduler.now + settleMs);
  if (simulation.network.links.executing > 0) {
    simulation.violate(
      "P11 progress",
      "",
      `${simulation.network.links.executing} calls are never answered`,
    );
  }
  for (const node of simulation.nodes) {
    if (node.timers === 0) continue;
    simulation.violate("P12 bounded", "", `${node.name} keeps ${node.timers} timers of nobody`);
  }
  if (simulation.scenario.clockFaults) await scheduler.run(scheduler.now + jumpMsMax);
  for (const key of simulation.keys) await passAround(simulation, key);
  for (const key of simulation.keys) await compareViews(simulation, key);
  await sweepAll(simulation);
}

/** Runs the simulation until the promise settles, for at most `ms`; undefined if it did not. */
async function within<T>(
  simulation: Simulation,
  ms: number,
  promise: Promise<T>,
): Promise<T | undefined> {
  let result: { readonly value: T } | undefined;
  void promise.then((value) => {
    result = { value };
  });
  await simulation.scheduler.run(simulation.scheduler.now + ms, () => result !== undefined);
  return result?.value;
}

function acquireCall(key: string, blockSeconds: number): AcquireCall {
  return {
    verb: "acquire",
    key,
    owner: "probe",
    ttlSeconds: maxTtlSeconds,
    blockSeconds,
    ifNotExists: false,
    returnState: false,
  };
}

/** One holder, a waiter at every node; each ends its lease as soon as it has it. */
async function passAround(simulation: Simulation, key: string): Promise<void> {
  const { nodes, network, rng } = simulation;
  // The last holder of the run may have vanished: its lease ends by itself.
  const firstMs = maxTtlSeconds * 1000 + servedWithinMs;
  const holder = rng.pick(nodes);
  const call = acquireCall(key, 0);
  const first = await within(simulation, firstMs, network.call(holder, call, firstMs));
  if (first?.kind !== "ok") {
    simulation.violate("P11 progress", key, `nobody gets the key: ${JSON.stringify(first)}`);
    return;
  }
  const waiting = nodes.flatMap((node) => [node, node]);
  let served = 0;
  for (const node of waiting) {
    void network.call(node, acquireCall(key, 0), 120_000).then(async (outcome) => {
      if (outcome.kind !== "ok") return;
      served += 1;
      await release(simulation, node, outcome);
    });
  }
  await simulation.scheduler.run(simulation.scheduler.now + 500);
  await checkWaiters(simulation, key, waiting.length);
  await within(simulation, servedWithinMs, release(simulation, holder, first));
  const limitMs = servedWithinMs * waiting.length;
  const freeAtMs = simulation.scheduler.now;
  await simulation.scheduler.run(freeAtMs + limitMs, () => served === waiting.length);
  if (served < waiting.length) {
    const unserved = waiting.length - served;
    const text = `${unserved} of ${waiting.length} waiters not served in ${limitMs} ms`;
    simulation.violate("P11 progress", key, text);
  }
  await simulation.scheduler.run(simulation.scheduler.now + 1_500);
  await checkWaiters(simulation, key, 0);
}

async function release(simulation: Simulation, node: SimNode, outcome: Outcome): Promise<void> {
  if (outcome.kind !== "ok" || outcome.response.lease === undefined) return;
  const { lease } = outcome.response;
  const call = { verb: "release" as const, key: lease.key, lease, rollback: false };
  await simulation.network.call(node, call, servedWithinMs);
}

/** A node must report exactly the callers that are waiting at it. */
async function checkWaiters(simulation: Simulation, key: string, expected: number): Promise<void> {
  if (!simulation.scenario.exclusive) return;
  for (const node of simulation.nodes) {
    const call = { verb: "status" as const, key };
    const outcome = await within(simulation, 5_000, simulation.network.call(node, call, 4_000));
    const waiters = outcome?.kind === "ok" ? outcome.response.waiters : undefined;
    if (waiters === expected) continue;
    simulation.violate(
      "P12 bounded",
      key,
      `${node.name} shows ${waiters} waiters, not ${expected}`,
    );
  }
}

/** Every node must return what the store holds. These reads are part of the checked history too. */
async function compareViews(simulation: Simulation, key: string): Promise<void> {
  const stored = simulation.truth.durable.get(recordName("default", key));
  const record = stored === undefined ? undefined : decodeRecord(key, stored.bytes).record;
  for (const node of simulation.nodes) {
    const call = { verb: "get" as const, key, lease: undefined };
    const read = await within(simulation, 5_000, simulation.network.call(node, call, 4_000));
    const response = read?.kind === "ok" ? read.response : undefined;
    const status = await within(
      simulation,
      5_000,
      simulation.network.call(node, { verb: "status", key }, 4_000),
    );
    const token = status?.kind === "ok" ? status.response.token : undefined;
    const listing = simulation.network.call(node, { verb: "files", key, lease: undefined }, 4_000);
    const listed = await within(simulation, 5_000, listing);
    const files = listed?.kind === "ok" ? listed.response.files : undefined;
    const etag = response === undefined ? "no answer" : response.etag;
    const sameState = etag === (record?.state?.etag ?? "") && token === record?.fencingToken;
    if (sameState && files === storedFiles(record)) continue;
    simulation.violate("P11 agreement", key, `${node.name} has another view than the store`);
  }
}

function storedFiles(record: KeyRecord | undefined): string {
  return filesText((record?.attachments ?? []).map(({ name, sha256: sum }) => [name, sum]));
}

/**
 * Sweeps further apart than any lease, then checks that no object is missing or left over. The
 * first sweep may only finish a round begun during the faults, so two full ones follow.
 */
async function sweepAll(simulation: Simulation): Promise<void> {
  const node = simulation.rng.pick(simulation.nodes);
  for (let round = 0; round < 3; round += 1) {
    const sweeping = node.engine.sweep({ opsMax: 100_000, signal: undefined });
    const summary = await within(simulation, 60_000, sweeping);
    if (summary?.complete !== true)
      simulation.violate("P11 progress", "", "a sweep did not finish");
    await simulation.scheduler.run(simulation.scheduler.now + 20 * 60_000);
  }
  const referenced = new Set<string>();
  for (const { name, bytes } of simulation.truth.objects(recordPrefix)) {
    const { record } = decodeRecord(name, bytes);
    for (const object of referencedObjects(record)) referenced.add(object);
    checkPayloads(simulation, record);
  }
  for (const name of simulation.truth.streamNames(stateObjectPrefix)) {
    if (!referenced.delete(name)) simulation.violate("P11 orphans", "", `${name} is left over`);
  }
  for (const name of referenced) simulation.violate("P05 durability", "", `${name} is gone`);
}

/** Every committed attachment is there, byte for byte. */
function checkPayloads(simulation: Simulation, record: KeyRecord): void {
  for (const { name, object, sha256: sum } of record.attachments) {
    const bytes = simulation.truth.streams.get(object);
    if (bytes !== undefined && sha256(bytes) === sum) continue;
    simulation.violate("P05 durability", name, `the committed attachment ${object} is lost`);
  }
}
