/** What `queue retry` does for `--all`, and how it words the outcome for one message. */
import { type LockdCall, pagesOf } from "../../api/call.ts";
import type { Queues, RetryResult } from "../../api/queues.ts";
import { changeInSteps, type LetterWork } from "./dead-letters.ts";

const stateTexts = {
  delayed: "due now, was delayed",
  ready: "unchanged, was due already",
  in_flight: "unchanged, is in flight",
} as const;

const obstacleTexts = {
  behind: "it still waits for an earlier message of its group or unique key",
  expired: "its TTL is over, so it is deleted instead of delivered",
} as const;

export function retryText({ state = "delayed", obstacle }: RetryResult): string {
  return stateTexts[state] + (obstacle === undefined ? "" : `; ${obstacleTexts[obstacle]}`);
}

/** Returns the number of messages made due. @throws PartialFailure when stopped partway */
export function retryAll(
  queues: Queues,
  work: Omit<LetterWork, "kind" | "chosen">,
): Promise<number> {
  async function* steps(call: LockdCall) {
    const read = (cursor: string | undefined) => {
      work.stop.throwIfAborted();
      return queues.retry({ ...work.address, all: true, cursor }, call);
    };
    for await (const { retried, damaged } of pagesOf(read)) yield { changed: retried, damaged };
  }
  const all = { kind: "retry", chosen: undefined, counted: "messages" } as const;
  return changeInSteps(queues, { ...work, ...all }, steps);
}
