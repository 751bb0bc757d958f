/** The two NFS clients of `nfs-network.sh`. */
import assert from "node:assert/strict";
import { asTester, check, sh } from "./shell.ts";

export const machines = ["a", "b"] as const;
export type Machine = (typeof machines)[number];

/** Each is mounted below /mnt. */
export const versions = ["v3", "v4.2"] as const;

/**
 * A launcher for root on a machine. The process stays on the guest's loopback, where tests reach
 * it; its mounts use the machine's own network all the same.
 */
export function rootOn(machine: Machine): string[] {
  const own = `/run/machines/${machine}`;
  return ["/usr/bin/nsenter", `--mount=${own}.mount`, `--uts=${own}.uts`, "--wdns=/opt/lockd"];
}

export function on(machine: Machine): string[] {
  return [...rootOn(machine), ...asTester];
}

export function startNfs(): Promise<void> {
  return check("two clients with separate caches mount the export", async () => {
    await sh("test/systems/guest/nfs-network.sh");
    // Mounts that share a cache have the same device number.
    const list = "stat --format %d /mnt/v3 /mnt/v4.2";
    const devices = await Promise.all(machines.map((machine) => sh(list, on(machine))));
    assert.equal(new Set(devices.flatMap((numbers) => numbers.split("\n"))).size, 4);
  });
}
