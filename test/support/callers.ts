import type { LockdCall } from "../../src/api/lockd.ts";
import { forwardedCaller } from "../../src/server/access.ts";

/** A call with a certificate that has these rights, such as `{ orders: "r" }`, and no role. */
export function callWith(rights: Readonly<Record<string, "r" | "w" | "rw">>): LockdCall {
  const claims = Object.entries(rights).map(([name, perm]) => `lockd://ns/${name}?perm=${perm}`);
  const identity = `CN=${Object.entries(rights).flat().join("-")}`;
  return { caller: forwardedCaller({ identity, claims }, { defaultNamespace: "default" }) };
}
