/** How a process without a server of its own uses a shared log: through its owner, or itself. */
import { failure, LockdApiError } from "../../../api/errors.ts";
import type {
  InlineEngine,
  LocalLockdOptions,
  StoreLink,
} from "../../../embedded/local-options.ts";
import type { OwnerAccess } from "../../../embedded/owner-link.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import type { SharedLog } from "../../../ports/shared-log.ts";
import { type StoreFailure, storeFailureIn } from "../../../ports/store.ts";
import type { LogUrl } from "../../../storage/store-url.ts";
import type { OpenLogOptions } from "../storage/log/log-ports.ts";
import { LogOwnerLink } from "./log-owner-link.ts";
import { OutageWatch } from "./outage-watch.ts";

/** Sends no request. */
export function linkToLog(
  url: LogUrl,
  options: LocalLockdOptions,
  clock: ClientClock,
  openInline: (log: OpenLogOptions) => Promise<InlineEngine>,
): StoreLink {
  const { store, onRoute = () => {}, onNotice = () => {} } = options;
  const say = (code: string, text: string, isWarning: boolean): void => {
    if (link.closing.aborted) return;
    if (options.onNotice === undefined) process.emitWarning(text, { type: "LockdWarning", code });
    else onNotice(text, isWarning);
  };
  const outages = new OutageWatch(clock, (text, isWarning) =>
    say(isWarning ? "LOCKD_STORE_UNAVAILABLE" : "LOCKD_STORE_AVAILABLE", text, isWarning),
  );
  const ports = { outages, kept: {}, ...options.log?.ports };
  const log: OpenLogOptions = { ...options.log, ports };
  const access: OwnerAccess = async (endpoint) => ({
    ...options.owner,
    clock,
    ...(await options.ownerAccess?.(endpoint)),
  });
  const link = new LogOwnerLink({ store, url, log, clock, access, onRoute, onNotice });
  let { needsPermit = false } = options;
  let hasWarned = false;
  const onCrowded = (label: string): void => {
    const advice = "start 'lockd serve' on it, and programs will use that";
    const text = `${label} has too many writers at once to be fast without a server; ${advice}`;
    if (!hasWarned) process.emitWarning(text, "LockdWarning");
    hasWarned = true;
  };
  let lastEnded: AbortSignal | undefined;
  const open = async (isCrowded: boolean): Promise<InlineEngine> => {
    const engine = await openInline({ onCrowded, ...log, isCrowded, stopsAtOwner: !link.wasFree });
    const opened = engine.log;
    // The last engine could not continue its log, and yet the store opens: it holds another log.
    const reason = lastEnded?.reason as StoreFailure | undefined;
    if (reason?.kind === "corrupt") {
      const text = "the store seems to have been replaced, and this process now uses the new one";
      say("LOCKD_STORE_REPLACED", `${text}; leases may be lost: ${reason.message}`, true);
    }
    lastEnded = opened?.ended;
    return opened ? { ...engine, confirmed: (call) => confirmedIn(opened, call) } : engine;
  };
  const openEngine = async (): Promise<InlineEngine> => {
    if (!needsPermit) return await open(false);
    // A later opening may be for a renewal, which must not wait.
    needsPermit = false;
    const { openWithPermit, waitQueueOf } = await import("./command-permit.ts");
    const queue = await waitQueueOf(url, log.settings?.env ?? process.env);
    return await openWithPermit({ queue, clock, signal: link.closing }, open);
  };
  const logDirectory = url.kind === "disk" ? url.directory : undefined;
  return { link, isLog: true, logDirectory, openEngine };
}

async function confirmedIn<T>(log: SharedLog, call: () => Promise<T>): Promise<T> {
  const before = log.lastOwnFrame();
  const outcome = call();
  if (await outcome.then(() => true, isRefusal)) {
    await log.confirm()?.catch((cause: StoreFailure) => {
      const outcomeUnknown = log.lastOwnFrame() !== before;
      throw failure("store_unavailable", cause.message, { cause, outcomeUnknown });
    });
  }
  return await outcome;
}

/** True for an error that a caller may rely on, such as `already_exists`. Busy promises nothing. */
function isRefusal(error: unknown): boolean {
  if (!(error instanceof LockdApiError) || storeFailureIn(error) !== undefined) return false;
  return error.status > 400 && error.status < 500 && error.code !== "waiting";
}
