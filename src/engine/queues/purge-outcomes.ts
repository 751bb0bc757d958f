/** Deletes the outcomes that a queue keeps, at an operator's request. It only ever frees space. */
import type { OutcomePurgeResult, PurgeRequest } from "../../api/queues.ts";
import type { NamedObject } from "../../ports/store.ts";
import type { Write } from "../records/decision.ts";
import { callStore, unlessDamaged } from "../store-failure.ts";
import type { CancelDependencies } from "./cancel.ts";
import { outcomeCodec, outcomePrefix } from "./kept-outcomes.ts";
import { isMessageId, nameOf, ownerOf } from "./message.ts";
import { invalidCursor } from "./message-pages.ts";
import { checkQueue } from "./requests.ts";

type Dependencies = CancelDependencies & { readonly batchStepsMax: number };

/**
 * Purges one page. The cursor also carries the time of the first call: the outcomes of jobs that
 * finish later stay, for those who wait for them.
 * @throws validation and store errors
 */
export async function purgeOutcomes(
  { store, clock, records, defaultNamespace, batchStepsMax }: Dependencies,
  request: PurgeRequest,
): Promise<OutcomePurgeResult> {
  const prefix = nameOf(outcomePrefix, checkQueue(request, defaultNamespace));
  const [lastId = "", beganAt = clock.wallMs()] = request.cursor ? request.cursor.split("/") : [];
  const beganMs = Number(beganAt);
  if (request.cursor && !(isMessageId(lastId) && beganMs > 0)) throw invalidCursor();
  const options = { limit: batchStepsMax, after: prefix + lastId };
  const { objects, more } = await callStore(() => store.scan(prefix, options));
  const isOld = ({ name, bytes }: NamedObject): boolean => {
    const read = unlessDamaged(() => outcomeCodec.decode(name, bytes).value.finishedAtMs);
    // A time in the future comes from a clock that was ahead.
    return "damage" in read || read.value <= beganMs || read.value > clock.wallMs();
  };
  // An outcome never changes, so it need not be read again, and it does not matter who deletes it.
  const writes = objects.filter(isOld).map(
    ({ name }): Write => ({
      ref: records.outcomes.ref(ownerOf(name)),
      next: undefined,
      withoutRead: "any",
      oursUntilMs: Number.POSITIVE_INFINITY,
    }),
  );
  if (request.dryRun !== true) {
    await records.change(() => ({ kind: "write", writes, result: undefined }));
  }
  const last = more ? objects.at(-1)?.name.slice(prefix.length) : undefined;
  return { purged: writes.length, cursor: last && `${last}/${beganMs}` };
}
