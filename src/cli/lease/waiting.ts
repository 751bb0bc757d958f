/** Says for whom `lockd acquire` or `lockd run` is waiting. */

import { ForbiddenError, LockdError, LockdTransportError } from "../../api/errors.ts";
import type { AcquireRequest } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import { acquiredKeyText, normalizeNamespace } from "../../api/names.ts";
import { withoutRetries } from "../../api/transport-call.ts";
import { plainText, withoutSecrets } from "../../platform/text.ts";

/** Milliseconds of waiting that need no explanation. */
const silentMs = 1_000;

type Awaited = AcquireRequest & { readonly slots?: number | undefined };

/** Settles like `acquiring`; if that takes a while, says once what it waits for. */
export async function explainingWait<T>(
  acquiring: Promise<T>,
  lockd: Pick<Lockd, "status">,
  request: Awaited,
  say: (text: string) => void,
): Promise<T> {
  const { key, blockSeconds = 0 } = request;
  // A wait that ends by then is explained by its failure.
  const isBrief = blockSeconds !== 0 && blockSeconds * 1_000 <= silentMs;
  if (key === undefined || isBrief) return await acquiring;
  const done = new AbortController();
  let isUnreached = false;
  const explain = async (): Promise<void> => {
    const text = await waitText(lockd, { ...request, key }, done.signal).catch((error: unknown) => {
      // A certificate that may only write cannot see the holder.
      if (error instanceof ForbiddenError) return key;
      if (error instanceof LockdTransportError && !isUnreached && !done.signal.aborted) {
        isUnreached = true;
        say(plainText(`waiting for the server: ${withoutSecrets(error.message)}`));
      }
      if (error instanceof LockdError || done.signal.aborted) return undefined;
      throw error;
    });
    if (done.signal.aborted) return;
    if (text === undefined) timer.refresh();
    else say(plainText(`waiting for ${text}`));
  };
  const timer = setTimeout(() => void explain(), silentMs);
  try {
    return await acquiring;
  } finally {
    clearTimeout(timer);
    done.abort();
  }
}

/** Undefined if nobody holds it just now. */
async function waitText(
  lockd: Pick<Lockd, "status">,
  { namespace, slots, ...asked }: Awaited & { readonly key: string },
  signal: AbortSignal,
): Promise<string | undefined> {
  const key = acquiredKeyText(asked.key, normalizeNamespace(namespace, "default"));
  const call = withoutRetries({ signal });
  if (slots === undefined) {
    const status = await lockd.status({ namespace, key }, call);
    return status.held ? `${status.namespace}/${key}, held by ${status.owner}` : undefined;
  }
  const { holdersText, namedHoldersMax, slotKey } = await import("../../client/slots.ts");
  const found = await Promise.all(
    Array.from({ length: Math.min(slots, namedHoldersMax) }, (_, at) =>
      lockd.status({ namespace, key: slotKey(key, at + 1) }, call),
    ),
  );
  if (!found.every(({ held }) => held)) return undefined;
  const owners = found.map(({ owner = "" }) => owner);
  return `a slot of ${found[0]?.namespace}/${key}, held by ${holdersText(owners, slots)}`;
}
