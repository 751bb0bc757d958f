/** The output of `lockd queue dlq show` without --json and --payload-out. */
import { beginningOfBody } from "../../api/bodies.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { payloadStartBytes } from "../../api/observation.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { deadLetter } from "../../api/operations/queues.ts";
import type { DeadLetterContent } from "../../api/queues.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { jsonText, note, writeOut } from "../output/output.ts";
import { noteFailureDetails, withoutDetails } from "./failure-details.ts";
import { payloadStartText } from "./payload-start.ts";
import { payloadFields, textOnlyBytesMax } from "./receive.ts";

export async function showLetter(content: DeadLetterContent, call: LockdCall): Promise<void> {
  const { letter } = content;
  const payload = await shownPayload(content, call);
  await writeOut(jsonText({ ...writeFields(deadLetter, withoutDetails(letter, {})), ...payload }));
  noteFailureDetails(letter.lastError, {});
}

/** As in `queue show`, the field `payload` is never cut, so a beginning has a field of its own. */
async function shownPayload({ letter, payload }: DeadLetterContent, call: LockdCall) {
  const { payloadBytes } = letter;
  const isShort = payloadBytes <= textOnlyBytesMax;
  let bytes: Buffer;
  try {
    bytes = await beginningOfBody(payload, isShort ? textOnlyBytesMax : payloadStartBytes);
  } catch (error) {
    call.signal?.throwIfAborted();
    note(`note: the payload cannot be read: ${reasonOf(error)}`);
    return {};
  }
  const text = bytes.length === payloadBytes ? payloadFields(bytes).payload : undefined;
  if (text !== undefined) return { payload: text };
  const start = { payloadStartBase64: bytes.toString("base64"), payloadBytes };
  return { payload_start: payloadStartText(start, payloadStartBytes) };
}
