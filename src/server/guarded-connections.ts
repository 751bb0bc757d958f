/** Puts the connection guard in front of a TCP listener without TLS. */
import type { Clock } from "../engine/ports/clock.ts";
import { type Connections, isLoopbackAddress } from "./listener.ts";
import type { ConnectionGuard } from "./protection/connection-guard.ts";

/**
 * Drops connections that stay silent. They block nobody: a health check looks the same. It only
 * looks at the socket's byte count, so requests pass untouched.
 */
export function probed(
  inner: Connections,
  guard: ConnectionGuard,
  { clock, sparesLoopback }: { readonly clock: Clock; readonly sparesLoopback?: boolean },
): Connections {
  return {
    accept(socket) {
      const remote = socket.remoteAddress ?? "";
      inner.accept(socket);
      if (sparesLoopback && isLoopbackAddress(remote)) return;
      const probe = clock.schedule(guard.limits.probeMs, () => {
        // After the event loop has stalled, timers run before what came meanwhile is read.
        setImmediate(() => {
          if (socket.bytesRead > 0 || socket.destroyed) return;
          socket.destroy();
          guard.timedOut(remote);
        });
      });
      socket.once("close", () => probe.cancel());
    },
    closeIdle: () => inner.closeIdle(),
  };
}
