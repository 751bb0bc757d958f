import type { BodyOut } from "../../../api/lockd.ts";
import {
  type ChangeEvent,
  type ChangeStream,
  changeKinds,
  type Observation,
} from "../../../api/observation.ts";
import { observationCalls } from "../../../api/operations/observation.ts";
import { methodsOf } from "../../../api/operations/operation.ts";
import { EventDecoder } from "../../../client/transports/http/event-decoder.ts";
import {
  type Json,
  jsonObject,
  readFields,
} from "../../../client/transports/http/read-response.ts";
import type { RemoteCaller } from "../../../client/transports/http/remote-caller.ts";
import type { PacketStream } from "../../../client/transports/websocket/packet-stream.ts";

/**
 * Few certificates may read all namespaces, so a request for all is narrowed to those that our
 * certificate may read.
 */
export function httpObservation(caller: RemoteCaller): Observation {
  const readable = caller.options.credentials?.readable;
  return {
    ...methodsOf(observationCalls, caller.sendCall),
    overview: (request, call) => {
      const requested = request.namespaces;
      const namespaces = requested?.length ? requested : (readable ?? requested);
      return caller.call(observationCalls.overview, { ...request, namespaces }, call);
    },
    changes: async (requested, call) => {
      // A stream covers one namespace or all; a key, prefix or queue is in the default one.
      const isOpen =
        (requested.namespace ?? requested.key ?? requested.prefix ?? requested.queue) === undefined;
      const request =
        isOpen && readable?.length === 1 ? { ...requested, namespace: readable[0] } : requested;
      const signal = call?.signal;
      return await caller.send(observationCalls.changes, request, {
        scope: caller.begin(call, true),
        mayStream: true,
        mayReopen: () => true,
        read: ({ body }) =>
          changeStream(eventsIn(body), signal, async () => {
            if (!(body instanceof Uint8Array)) await body.close();
          }),
        readPacket: (items: PacketStream) => changeStream(items, signal, async () => items.close()),
      });
    },
  };
}

/** Ends normally on abort or server drain. Kinds that only a newer server knows are skipped. */
function changeStream(
  items: AsyncIterable<Json>,
  signal: AbortSignal | undefined,
  close: () => Promise<void>,
): ChangeStream {
  const kinds: readonly unknown[] = changeKinds;
  async function* changes(): AsyncGenerator<ChangeEvent> {
    try {
      for await (const json of items) {
        if (typeof json.kind === "string" && !kinds.includes(json.kind)) continue;
        yield { id: json.id as string, ...readFields(observationCalls.changes.response, json) };
      }
    } catch (error) {
      if (signal?.aborted !== true) throw error;
    }
  }
  const events = changes();
  return { close, [Symbol.asyncIterator]: () => events };
}

/** The JSON of server-sent events, each with its id. */
async function* eventsIn(body: BodyOut): AsyncGenerator<Json> {
  if (body instanceof Uint8Array) return;
  const events = new EventDecoder();
  for await (const chunk of body) {
    for (const { id, data } of events.push(chunk)) yield { ...jsonObject(Buffer.from(data)), id };
  }
}
