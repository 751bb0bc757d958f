import { LockdTransportError } from "../api/errors.ts";
import type { BodyOut } from "../api/lockd.ts";
import { type ChangeEvent, changeKinds, type Observation } from "../api/observation.ts";
import { CarriedObservation, observationCalls } from "../api/operations/observation.ts";
import type { ClientClock } from "../host/client-ports.ts";
import { EventDecoder, type ServerEvent } from "./event-decoder.ts";
import type { HttpCarrier } from "./http-carrier.ts";
import { jsonObject, readMembers } from "./read-answer.ts";

/** A change stream that is silent for this long, keepalives included, counts as broken. */
const changeSilenceMsMax = 60_000;

/**
 * Servers without the monitoring endpoints answer `not_found`. A request for all namespaces, which
 * few certificates allow, asks for those that ours may read.
 */
export function httpObservation(carrier: HttpCarrier): Observation {
  const readable = carrier.options.credentials?.readable;
  const own: Pick<Observation, "overview" | "changes"> = {
    overview: (request, call) => {
      const asked = request.namespaces;
      const namespaces = asked?.length ? asked : (readable ?? asked);
      return carrier.call(observationCalls.overview, { ...request, namespaces }, call);
    },
    changes: async (asked, call) => {
      // A stream covers one namespace or all; a key, prefix or queue is in the default one.
      const isOpen = (asked.namespace ?? asked.key ?? asked.prefix ?? asked.queue) === undefined;
      const request =
        isOpen && readable?.length === 1 ? { ...asked, namespace: readable[0] } : asked;
      const { body } = await carrier.send(observationCalls.changes, request, {
        progress: carrier.begin(call, carrier.closing),
        mayStream: true,
        read: (answer) => answer,
      });
      const events = changesIn(body, carrier.options.clock, call?.signal);
      return {
        close: async () => {
          if (!(body instanceof Uint8Array)) await body.close();
        },
        [Symbol.asyncIterator]: () => events,
      };
    },
  };
  return Object.assign(new CarriedObservation(carrier.carry), own);
}

/** Ends normally on abort or server drain; throws if the connection falls silent. */
async function* changesIn(
  body: BodyOut,
  clock: ClientClock,
  signal: AbortSignal | undefined,
): AsyncGenerator<ChangeEvent> {
  if (body instanceof Uint8Array) return;
  const events = new EventDecoder();
  let silent = false;
  const watchSilence = () =>
    clock.schedule(changeSilenceMsMax, () => {
      silent = true;
      void body.close();
    });
  let timer = watchSilence();
  try {
    for await (const chunk of body) {
      timer.cancel();
      for (const sent of events.push(chunk)) {
        const event = changeOf(sent);
        if (event !== undefined) yield event;
      }
      timer = watchSilence();
    }
  } catch (error) {
    if (signal?.aborted !== true) throw error;
  } finally {
    timer.cancel();
    await body.close();
  }
  if (!silent) return;
  const message = `no sign of life on the stream of changes for ${changeSilenceMsMax} ms`;
  throw new LockdTransportError("truncated", message, { operation: "changes" });
}

/** undefined for kinds that this version does not know (a newer server's). */
function changeOf({ id, data }: ServerEvent): ChangeEvent | undefined {
  const json = jsonObject(Buffer.from(data));
  const kinds: readonly unknown[] = changeKinds;
  if (typeof json.kind === "string" && !kinds.includes(json.kind)) return undefined;
  return { id, ...readMembers(observationCalls.changes.answer, json) };
}
