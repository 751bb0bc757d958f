/** The socket of the server that owns a store directory. */

import net from "node:net";
import path from "node:path";
import { isLinkedSocket, socketName } from "../../client/transports/in-process/owner-socket.ts";
import { usableSocketPath } from "../../platform/socket-path.ts";
import { statOf } from "./config-findings.ts";

const connectMsMax = 2_000;

/** Undefined if there is none; one that a killed server left does not listen. */
export async function storeSocket(storeUrl: string) {
  const { parseStoreUrl } = await import("../../storage/store-url.ts");
  const parsed = parseStoreUrl(storeUrl);
  if (parsed.kind !== "disk") return undefined;
  const socketPath = path.join(parsed.directory, socketName);
  if (statOf(parsed.directory) === undefined) return undefined;
  const via = usableSocketPath(socketPath);
  if (via === undefined) return { socketPath, via, listens: false };
  if (statOf(socketPath)?.isSocket() !== true || isLinkedSocket(socketPath)) return undefined;
  return { socketPath, via, listens: await listens(via) };
}

function listens(socketPath: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect({ path: socketPath, timeout: connectMsMax });
    const end = (result: boolean) => (): void => {
      socket.destroy();
      resolve(result);
    };
    socket.on("connect", end(true)).on("error", end(false)).on("timeout", end(true));
  });
}
