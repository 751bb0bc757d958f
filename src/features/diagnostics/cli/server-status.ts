/** What `doctor` and `check` ask a server whose store does not serve their calls. */
import { LockdApiError } from "../../../api/errors.ts";
import type { Lockd, LockdCall } from "../../../api/lockd.ts";
import type { HaStatus } from "../../../api/observation.ts";

/** True for an error that the server's own status explains. */
export function isAboutStore(error: unknown): boolean {
  return error instanceof LockdApiError && /^(node_passive$|store_)/.test(error.code);
}

/** What the server itself knows, also as a standby. Undefined for a store. */
export async function haStatusOf(
  lockd: Lockd,
  call?: LockdCall,
): Promise<Partial<HaStatus> | undefined> {
  const { HttpLockd } = await import("../../../client/transports/http/http-lockd.ts");
  if (!(lockd instanceof HttpLockd)) return undefined;
  return lockd.haStatus(call).catch((error: unknown) => {
    if (!(error instanceof LockdApiError) || error.code !== "store_failed") return undefined;
    return { storeFault: { code: error.code, detail: error.detail, needsRestart: true } };
  });
}
