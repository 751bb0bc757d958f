/** Asks the store of one of the shell's leases, to which the command itself is not connected. */
import { LockdError } from "../../api/errors.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { withoutRetries } from "../../api/transport-call.ts";
import { connect } from "../connection/connect.ts";
import type { ConnectInput } from "../connection/mode.ts";
import { type ShellView, withTarget } from "../shell/shell-rules.ts";
import type { ShellLease } from "../shell/shell-state.ts";

/** For a call that only informs, and whose server may be frozen. */
export const briefCall: LockdCall = withoutRetries({ timeoutMs: 2_000 });

/** Undefined if the server is silent, refuses the call, or does not know it. */
export function orUnknown<Result>(asking: Promise<Result>): Promise<Result | undefined> {
  return asking.catch((error: unknown) => {
    if (error instanceof LockdError) return undefined;
    throw error;
  });
}

export async function askStoreOf<Result>(
  { shell, input }: { readonly shell: ShellView; readonly input: ConnectInput },
  lease: ShellLease,
  ask: (lockd: Lockd) => Promise<Result>,
): Promise<Result | undefined> {
  const untyped = { ...input, flags: { config: input.flags.config }, typed: new Set<string>() };
  const { lockd } = (await orUnknown(connect(withTarget(shell, untyped, lease.target)))) ?? {};
  return lockd && (await orUnknown(ask(lockd)).finally(() => lockd.close()));
}
