/** The check `Notifications`: sends one from the store's connection to a listening one. */
import { randomBytes } from "node:crypto";
import { messageOf } from "../../../../platform/system-errors.ts";
import type { CheckWarning } from "../../../../storage/store-checks.ts";
import type { Channels, ListenRefusal } from "../log/log-ports.ts";
import type { LogCheckContext } from "./stored-log.ts";

/** For the connection, and the notification's way to the server and back. */
const arrivalMsMax = 5_000;

const refusals: Readonly<Record<ListenRefusal, readonly [cause: string, fix: string]>> = {
  pooler: ["the URL leads to a pooler", "name PostgreSQL itself in the store's URL"],
  crowded: ["the database is close to a limit on connections", "raise that limit"],
};

function warningOf(cause: string, fix: string): CheckWarning {
  const effect = "without a server, workers and waiters notice a change only at their next poll";
  return {
    warning: `they do not arrive (${cause}); ${effect}`,
    fix: `${fix}, or start lockd serve`,
  };
}

/** Only warns, because the store works without notifications. */
export async function checkNotifications(
  channels: Channels,
  { requests, signal }: LogCheckContext,
): Promise<CheckWarning | undefined> {
  const channel = randomBytes(8).toString("hex");
  const over = new AbortController();
  const outcome = Promise.withResolvers<CheckWarning | undefined>();
  const fail = (cause: string): void =>
    outcome.resolve(warningOf(cause, "allow one more connection, with LISTEN and NOTIFY"));
  const onError = (error: unknown): void => fail(messageOf(error));
  const listener = {
    onListening: (): void => void channels.send(channel, "", over.signal).catch(onError),
    onPayload: (): void => outcome.resolve(undefined),
  };
  channels.listen(channel, listener, over.signal).then((refusal) => {
    if (refusal === undefined) fail("the connection was lost");
    else outcome.resolve(warningOf(...refusals[refusal]));
  }, onError);
  // The listening connection does not keep the process alive, but this pause does.
  const late = (): void => fail("none came in time");
  requests.ports.pause(arrivalMsMax, AbortSignal.any([signal, over.signal])).then(late, late);
  return await outcome.promise.finally(() => over.abort());
}
