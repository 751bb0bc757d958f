/** How Linux identifies its current boot and this process's namespaces. Undefined without /proc. */
import { readFileSync, readlinkSync } from "node:fs";
import { orUndefined } from "../api/or-undefined.ts";

export function bootId(): string | undefined {
  return orUndefined(() => readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim());
}

/** Within one boot, an id is used again only after all processes have left its namespace. */
export function namespaceId(kind: "net" | "pid" | "time"): string | undefined {
  return orUndefined(() => readlinkSync(`/proc/self/ns/${kind}`));
}
