/**
 * Tells systemd that the server has started. Its protocol needs a unix datagram socket, which
 * Node.js lacks, so `systemd-notify` sends the messages; the unit must have `NotifyAccess=all`.
 */
import { promisify } from "node:util";
import { reasonOf } from "../../api/usage-error.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

interface SystemdDependencies {
  readonly env: NodeJS.ProcessEnv;
  readonly telemetry: Telemetry;
}

/** Does nothing unless systemd waits for a notification. Never rejects. */
export async function notifySystemd({ env, telemetry }: SystemdDependencies): Promise<void> {
  if (!env.NOTIFY_SOCKET) return;
  const { execFile } = await import("node:child_process");
  try {
    await promisify(execFile)("systemd-notify", ["READY=1"], { env });
  } catch (error) {
    const advice = "put systemd-notify on the PATH, or use Type=exec in the unit";
    const fields = { error: reasonOf(error), advice };
    telemetry.warn("server.lifecycle.core", "systemd.notify.failed", fields);
  }
}
