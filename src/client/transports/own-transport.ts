/** A program's own transport. */
import type { Transport } from "../../api/lockd.ts";
import { invalidOption } from "../arguments/argument-checks.ts";

/**
 * Refuses a transport without the calls that the client makes on its own, or late in a job. A
 * missing one would otherwise show only when work is half done.
 * @throws LockdConfigError
 */
export function checkTransport(transport: Transport): void {
  const calls = {
    abandon: transport.abandon,
    awaitSlot: transport.awaitSlot,
    replace: transport.replace,
    storeId: transport.storeId,
    "queues.ackMany": transport.queues?.ackMany,
    "queues.outcome": transport.queues?.outcome,
    "schedules.run": transport.schedules?.run,
  };
  const missing = Object.entries(calls).filter(([, call]) => typeof call !== "function");
  if (missing.length === 0) return;
  const names = missing.map(([name]) => name).join(", ");
  throw invalidOption(`the transport lacks ${names}; implement every call of the type Transport`);
}
