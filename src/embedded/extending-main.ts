/** The thread that extends the leases of messages while their handlers block the event loop. */

import { parentPort, workerData } from "node:worker_threads";
import { LockdApiError, LockdError } from "../api/errors.ts";
import type { Lockd } from "../api/lockd.ts";
import { heldSince, LeaseKeeper } from "../client/leases/lease-keeper.ts";
import type {
  ExtendingCommand,
  ExtendingData,
  ExtendingEvent,
  ExtendingTransport,
} from "../client/queue/extending-thread.ts";
import { ExtensionOffers, neededPollMs } from "../client/queue/extension-offers.ts";
import {
  extendMsMax,
  meansMessageLost,
  visibilityOf,
  withCurrentEtag,
} from "../client/queue/message-fields.ts";
import { HttpLockd } from "../client/transports/http/http-lockd.ts";
import { SystemClock } from "../platform/clock.ts";
import { usePermits } from "../platform/files/thread-permits.ts";
import { LocalLockd } from "./local-lockd.ts";

function lockdOf(data: ExtendingTransport): Lockd {
  if (data.kind === "http") return new HttpLockd(data);
  // The thread that started this one has warned already.
  const settings = { ...data.log?.settings, onEndpoint() {} };
  return new LocalLockd({ ...data, log: { settings, onCrowded() {} } });
}

const { transport, offers, permits } = workerData as ExtendingData;
usePermits(permits);
const lockd = lockdOf(transport);
const clock = new SystemClock();
const keepers = new Map<number, LeaseKeeper>();

function post(event: ExtendingEvent): void {
  parentPort?.postMessage(event);
}

function start(order: ExtendingCommand & { kind: "start" }): void {
  const { id, request, hold, startedAt, correlationId } = order;
  let { metaEtag } = request;
  const keeper = new LeaseKeeper({
    clock,
    hold,
    what: `the lease of message ${request.messageId}`,
    renew: async (timeoutMs) => {
      const sentAt = clock.monotonicMs();
      const call = { timeoutMs, correlationId };
      const result = await withCurrentEtag({ ...request, metaEtag }, (tagged) =>
        lockd.queues.extend(tagged, call),
      );
      if (result.metaEtag !== "") metaEtag = result.metaEtag;
      post({ kind: "extended", id, sentAt, result });
      return heldSince(sentAt, visibilityOf(result).visibilityMs || hold.ttlMs);
    },
    renewMsMax: extendMsMax,
    isLost: meansMessageLost,
    lost: (error) => {
      keepers.delete(id);
      const code = error instanceof LockdError ? error.code : "internal_error";
      const isApi = error instanceof LockdApiError;
      const message = isApi ? error.detail : String(error);
      post({ kind: "lost", id, code, message, status: isApi ? error.status : undefined });
    },
  });
  keepers.set(id, keeper);
  // The wait for this program must not delay the extension by which a job notices a cancellation.
  if (clock.monotonicMs() - startedAt >= neededPollMs) keeper.renewNow();
  keeper.start();
}

async function stop(id: number): Promise<void> {
  await keepers.get(id)?.stop();
  keepers.delete(id);
  post({ kind: "stopped", id });
}

void new ExtensionOffers(offers).takeAll((order) => start(JSON.parse(order)));

parentPort?.on("message", (order: ExtendingCommand) => {
  if (order.kind === "start") start(order);
  else void stop(order.id);
});
