/** Connects the runner's worker to the command line's configuration and output. */
import type { DequeueRequest } from "../../api/queues.ts";
import { ownStderr } from "../../runner/work/stderr-pipe.ts";
import { runWorker as runMessages } from "../../runner/work/worker.ts";
import { noteShortDelivery } from "../lease/lease-notes.ts";
import { note } from "../output/output.ts";
import { lostPayloadLines } from "../queue/queue-output.ts";
import { workEnvironment } from "../run/run-environment.ts";
import { type RunnerInput, withConnections } from "../run/runner-connections.ts";
import { afterCommit, changeCounter } from "../shell/shell.ts";
import type { workOptionsOf } from "./work-options.ts";

interface WorkInput extends Omit<ReturnType<typeof workOptionsOf>, "database">, RunnerInput {
  readonly take: DequeueRequest;
  readonly command: readonly string[];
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
      afterCommit,
      commandEnvironment: (delivery, payloadPath, transaction) =>
        workEnvironment(delivery, payloadPath, { mode, env, transaction }),
      stderrTarget: work.keepsStderr ? ownStderr() : undefined,
      warn: note,
      onDelivery: (delivery) => noteShortDelivery(delivery, take, say),
      onQueueChecked: (queues) => {
        for (const line of lostPayloadLines(queues)) say(line);
      },
    }),
  );
}
