/** What an observer sees of a script's keys and queues. These reads resolve no transaction. */
import { hash } from "node:crypto";
import type { Lockd } from "../../../src/api/lockd.ts";
import type { Address } from "./script.ts";

export interface View {
  /** The lease of a key, while it runs. */
  readonly lease?: {
    readonly id: string;
    readonly txnId: string;
    readonly remainingSeconds: number;
  };
  readonly isStaged?: boolean;
  /** The mark of a key's committed state, or those of a queue's messages. */
  readonly marks: readonly number[];
  /** The ids of those messages. */
  readonly messageIds?: readonly string[];
}

export type Views = ReadonlyMap<Address, View>;

/** An etag is the hash of the state, so it reveals the mark. No script has more marks. */
const markEtags = Array.from({ length: 100 }, (_, mark) => hash("sha256", `${mark}`));

export async function observeKey(lockd: Lockd, namespace: string, key: string): Promise<View> {
  const status = await lockd.status({ namespace, key });
  const marks = status.stateEtag === undefined ? [] : [markEtags.indexOf(status.stateEtag)];
  if (!status.held || status.inDoubt) return { marks };
  const { leaseId = "", txnId = "", remainingMs = 0 } = status;
  const lease = { id: leaseId, txnId, remainingSeconds: remainingMs / 1000 };
  return { marks, lease, isStaged: status.staged };
}

export async function observeQueue(lockd: Lockd, namespace: string, queue: string): Promise<View> {
  const { messages } = await lockd.observation.messages({ namespace, queue, payloadStarts: true });
  return {
    marks: messages.map(({ payloadStartBase64 = "" }) => Number(atob(payloadStartBase64))),
    messageIds: messages.map(({ messageId }) => messageId),
  };
}

/** The views without their ids and times, so that two runs can be compared. */
export function effectsText(views: Views): string {
  const parts = [...views].map(([{ namespace, name }, { marks, lease, isStaged }]) => {
    const holding = isStaged ? " staged" : " held";
    return `${namespace}/${name} [${marks.toSorted()}]${lease ? holding : ""}`;
  });
  return parts.join(", ");
}
