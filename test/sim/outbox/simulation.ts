/** One run of programs that write messages into an outbox and forward them, through all faults. */

import { messagePrefix } from "../../../src/engine/queues/message.ts";
import { Forwarder } from "../../../src/features/sql/client/outbox/forwarder.ts";
import { Chaos } from "../chaos.ts";
import { isolate } from "../databases/simulation.ts";
import { storeNames } from "../databases/stage.ts";
import { payloadText, seen } from "../queue/delivery.ts";
import { Rng } from "../rng.ts";
import type { Replayed } from "../seed-selection.ts";
import type { Delivered } from "./oracle.ts";
import { type OutboxCode, Stage } from "./stage.ts";
import { Fleet, namespaces, queues } from "./workload.ts";

export interface OutboxReport extends Replayed {
  readonly seed: number;
  readonly counts: Readonly<Record<string, number>>;
}

/** Virtual milliseconds with faults. */
const faultsMs = 30_000;

/** Longer than any freeze, outage or timeout, and the claim and search after it. */
const recoveryMs = 60_000;

/** More than any run has that does not hang or spin. */
const runMsMax = 3_600_000;
const eventsMax = 200_000;

/** Takes all messages as a consumer would, so that their order is the one that users see. */
async function drain({ stores, scheduler }: Stage): Promise<Delivered[]> {
  const messages: Delivered[] = [];
  const addresses = namespaces.flatMap((namespace) =>
    queues.map((queue) => ({ namespace, queue })),
  );
  for (const store of storeNames) {
    const { truth, nodes } = stores[store];
    const engine = nodes[0]?.lockd.queues;
    while (engine !== undefined && truth.objects(messagePrefix).length > 0) {
      for (const address of addresses) {
        const request = { ...address, owner: "audit", waitSeconds: -1, pageSize: 20 };
        for (const delivery of await engine.dequeue(request).catch(unlessEmpty)) {
          const {
            payload: mark,
            messageId,
            leaseId,
            metaEtag,
            fencingToken,
          } = await seen(delivery);
          messages.push({ mark, place: `${store}/${address.namespace}/${address.queue}` });
          await engine.ack({ ...address, messageId, leaseId, metaEtag, fencingToken });
        }
      }
      await scheduler.sleep(1_000);
    }
  }
  return messages;
}

function unlessEmpty(error: unknown): never[] {
  if (Object(error).code !== "waiting") throw error;
  return [];
}

async function playOut(stage: Stage): Promise<Record<string, number>> {
  const { scheduler, faults, links, nodes, rng, tables, oracle } = stage;
  const chaos = new Chaos({ scheduler, faults, links, nodes, rng: rng.fork("chaos") });
  const fleet = new Fleet(stage);
  const [original] = tables;
  fleet.add(original, 3);
  await scheduler.sleep(rng.between(0, faultsMs));
  if (rng.chance(0.3)) {
    const copy = original.copy("staging");
    tables.push(copy);
    fleet.add(copy, 0);
  }
  await scheduler.sleep(faultsMs - scheduler.now);
  stage.heal();
  chaos.stop();
  await scheduler.sleep(recoveryMs);
  for (const { payload } of tables.flatMap(({ waiting }) => waiting)) {
    oracle.violate("progress", payloadText(payload), "it stays in the outbox");
  }
  await fleet.finish();
  for (const { name, clock } of fleet.programs) {
    if (clock.timers > 0) oracle.violate("leftovers", name, `${clock.timers} timers after close`);
  }
  const own = tables.flatMap(({ rows }) => rows).filter(({ isCopied }) => !isCopied);
  const setAside = new Set(own.map(({ payload }) => payloadText(payload)));
  return oracle.audit(await drain(stage), setAside);
}

/** Runs one seed to its end, or to its first violation. */
export async function runOutboxSeed(
  seed: number,
  { trace = false, code = { Forwarder } }: { trace?: boolean; code?: OutboxCode } = {},
): Promise<OutboxReport> {
  const stage = new Stage(new Rng(seed, "outbox"), code, trace);
  const { oracle, scheduler, troubles, faults } = stage;
  const restore = isolate(stage.rng.fork("ids"));
  let audited: Record<string, number> | undefined;
  playOut(stage).then(
    (counts) => (audited = counts),
    (error: unknown) => oracle.crashed(error),
  );
  const isOver = (): boolean => audited !== undefined || oracle.violations.length > 0;
  await scheduler.run(runMsMax, () => isOver() || scheduler.ran > eventsMax).finally(restore);
  if (!isOver()) oracle.violate("progress", "", "the run hangs");
  const struck = [...troubles.counts.values(), ...faults.counts.values()];
  const counts = {
    rows: oracle.rows.size,
    committed: oracle.committed.length,
    "sent again": oracle.committed.filter(({ attempts }) => attempts.length > 1).length,
    ...audited,
    "warnings of a copy": oracle.warnings.get("client.outbox.copied_rows") ?? 0,
    "of stranded rows": oracle.warnings.get("client.outbox.stranded_rows") ?? 0,
    faults: struck.reduce((sum, count) => sum + count, 0),
  };
  const { hash: traceHash, lines } = stage.trace;
  return { seed, counts, violations: oracle.violations, traceHash, trace: lines };
}
