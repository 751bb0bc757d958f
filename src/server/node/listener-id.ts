/**
 * Lets a restarted server recognise its predecessor's claim. In one network namespace of one
 * kernel, only one process can listen on an address and port. So a server that finds its own
 * listener's id in a claim knows that the owner no longer listens. A host name would not prove
 * that, because two machines can share it.
 */
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import { orUndefined } from "../../api/or-undefined.ts";
import { bootId, namespaceId } from "../../platform/kernel-ids.ts";

/**
 * @param endpoint the URL of the address that this process has bound
 * @returns undefined if another listener could have the same id
 */
export function listenerId(endpoint: string): string | undefined {
  const boot = bootId();
  const network = namespaceId("net");
  if (!boot || !network) return undefined;
  const [, socketPath] = /^unix:\/\/(.*)/s.exec(endpoint) ?? [];
  if (socketPath !== undefined && !isOnlyListener(socketPath)) return undefined;
  // Clones of a running virtual machine share its boot id, but usually not its name and address.
  return hash("sha256", JSON.stringify([boot, network, endpoint, hostname(), firstAddress()]));
}

/** Later addresses are left out, because bridges and tunnels come and go. */
function firstAddress(): string | undefined {
  const addresses = Object.values(orUndefined(networkInterfaces) ?? {}).flat();
  return addresses.find((address) => address?.internal === false)?.address;
}

/**
 * Two processes can listen on one path, if its file was deleted or their mounts differ. The kernel
 * lists both, with the flags 00010000.
 */
function isOnlyListener(socketPath: string): boolean {
  const sockets = orUndefined(() => readFileSync("/proc/self/net/unix", "utf8").split("\n")) ?? [];
  const listeners = sockets.filter((line) => line.split(" ")[3] === "00010000");
  return listeners.filter((line) => line.endsWith(` ${socketPath}`)).length === 1;
}
