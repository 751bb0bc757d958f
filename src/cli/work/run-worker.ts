/** Connects the runner's worker to the command line's configuration and output. */
import type { Lockd } from "../../api/lockd.ts";
import type { Delivery, DequeueRequest } from "../../api/queues.ts";
import { txnState } from "../../client/txn/by-id.ts";
import { ownStderr } from "../../runner/work/stderr-pipe.ts";
import { runWorker as runMessages } from "../../runner/work/worker.ts";
import { briefCall, orUnknown } from "../lease/earlier-store.ts";
import { noteShortDelivery } from "../lease/lease-notes.ts";
import { note } from "../output/output.ts";
import { lostPayloadLines } from "../queue/queue-output.ts";
import { workEnvironment } from "../run/run-environment.ts";
import { type RunnerInput, withConnections } from "../run/runner-connections.ts";
import { afterCommand, afterCommit, changeCounter, Shell } from "../shell/shell.ts";
import { changesText } from "../txn/txn-output.ts";
import type { workOptionsOf } from "./work-options.ts";

interface WorkInput extends Omit<ReturnType<typeof workOptionsOf>, "database">, RunnerInput {
  readonly take: DequeueRequest;
  readonly command: readonly string[];
}

/** An ack commits no key that has joined its id, and then no message either. */
async function warnOfStaged({ transactions }: Lockd, delivery: Delivery): Promise<void> {
  const { txnId, messageId, state } = delivery;
  const { staged } = new Shell(process.env).history(txnId);
  const left = staged.filter(({ leaseId = "" }) => leaseId !== state?.leaseId);
  if (left.length === 0) return;
  const recorded = await orUnknown(txnState(transactions, txnId, briefCall));
  if (recorded !== "pending" && recorded !== "rollback") return;
  note(
    `lockd work: warning: message ${messageId} is acknowledged, but its command has not ` +
      `committed ${changesText(left)}; release each changed key, or use --transaction`,
  );
}

/** @returns the exit code @throws errors that would hit every message */
export function runWorker(work: WorkInput): Promise<number> {
  const { connection, take, say } = work;
  const { lockd, mode } = connection;
  return withConnections(work, work.limits.concurrency, ({ islands, database, env }) =>
    runMessages({
      ...work,
      limits: work.limits,
      lockd,
      islands,
      database,
      changeCounter,
      afterCommand,
      afterCommit,
      commandEnvironment: (delivery, payloadPath, transaction) =>
        workEnvironment(delivery, payloadPath, { mode, env, transaction }),
      stderrTarget: work.keepsStderr ? ownStderr() : undefined,
      warn: note,
      reportStaged: (delivery) => warnOfStaged(lockd, delivery),
      onDelivery: (delivery) => noteShortDelivery(delivery, take, say),
      onQueueChecked: (queues) => {
        for (const line of lostPayloadLines(queues)) say(line);
      },
    }),
  );
}
