/** A payload object is named after its message, so it is copied when another message takes it. */
import { failure } from "../../api/errors.ts";
import type { Store } from "../../ports/store.ts";
import { type Discard, writeOrDiscard } from "../records/garbage.ts";
import { callStore } from "../store-failure.ts";
import type { BatchEntry } from "./groups-and-dedupe.ts";
import { type Message, type MessageIds, nameOf, type Payload, payloadPrefix } from "./message.ts";
import { PayloadMisnamed } from "./unique-keys.ts";

/** Copies for one enqueue. Each further one means that the key's message changed meanwhile. */
const copiesMax = 8;

/** An inline payload needs no copy. @throws store errors */
export async function copyPayload(store: Store, payload: Payload, name: string): Promise<Payload> {
  const { location } = payload;
  if (location.kind !== "object") return payload;
  const opened = await callStore(() => store.getStream(location.name));
  if (opened === undefined) throw failure("store_corrupt", `payload ${location.name} is gone`);
  await callStore(() => store.putStream(name, opened.body.lent?.() ?? opened.body));
  return { ...payload, location: { kind: "object", name } };
}

/** Runs `write`, if need be again with a copy of the payload. Discards the unused objects. */
export async function writeWithPayload(
  deps: { readonly store: Store; readonly ids: MessageIds; readonly discard: Discard },
  message: Message,
  write: (message: Message) => Promise<BatchEntry>,
): Promise<BatchEntry> {
  const { location } = message.payload;
  if (location.kind !== "object") return write(message);
  const isStored = (entry: BatchEntry): boolean => typeof entry === "string" || !!entry.replaced;
  let copy: string | undefined;
  const attempts = async (): Promise<BatchEntry> => {
    let { payload } = message;
    for (let copies = 0; ; copies += 1) {
      try {
        return await writeOrDiscard(deps, copy, () => write({ ...message, payload }), isStored);
      } catch (error) {
        if (!(error instanceof PayloadMisnamed)) throw error;
        if (copies === copiesMax) throw failure("cas_mismatch", "the unique key is too busy");
        // Under a name of its own: a consumer may be reading the payload that it replaces.
        copy = nameOf(payloadPrefix, error.owner, `${error.owner.messageId}/${deps.ids.next()}`);
        payload = await copyPayload(deps.store, message.payload, copy);
      }
    }
  };
  const isUsed = (entry: BatchEntry): boolean => copy === undefined && typeof entry === "string";
  return writeOrDiscard(deps, location.name, attempts, isUsed);
}
