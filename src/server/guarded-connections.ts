/** Puts the connection guard in front of a TCP listener. */
import type { Clock } from "../engine/ports/clock.ts";
import { type Connections, isLoopbackAddress } from "./listener.ts";
import type { ConnectionGuard } from "./protection/connection-guard.ts";

/** Closes the connections of blocked addresses without a byte. */
export function guarded(inner: Connections, guard: ConnectionGuard): Connections {
  return {
    accept(socket) {
      const { remoteAddress } = socket;
      // It has no address if it was reset before it was accepted.
      if (remoteAddress !== undefined && guard.admits(remoteAddress)) inner.accept(socket);
      else socket.destroy();
    },
    closeIdle: () => inner.closeIdle(),
  };
}

/**
 * Drops plain connections that stay silent, and tells the guard of them and of those that close
 * without a byte. It only looks at the socket's byte count, so requests pass untouched.
 */
export function probed(
  inner: Connections,
  guard: ConnectionGuard,
  { clock, sparesLoopback }: { readonly clock: Clock; readonly sparesLoopback?: boolean },
): Connections {
  let isClosing = false;
  return {
    accept(socket) {
      const remote = socket.remoteAddress ?? "";
      inner.accept(socket);
      if (sparesLoopback && isLoopbackAddress(remote)) return;
      const probe = clock.schedule(guard.limits.probeMs, () => {
        // After the event loop has stalled, timers run before what came meanwhile is read.
        setImmediate(() => {
          if (socket.bytesRead === 0) socket.destroy();
        });
      });
      socket.once("close", () => {
        probe.cancel();
        if (socket.bytesRead === 0 && !isClosing) guard.suspect(remote, "zero_connect");
      });
    },
    closeIdle() {
      isClosing = true;
      inner.closeIdle();
    },
  };
}
