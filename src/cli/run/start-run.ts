/** Connects the runner of `lockd run` to the command line's configuration and output. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { sameKey } from "../../api/names.ts";
import { txnState } from "../../client/txn/by-id.ts";
import type { RunKey } from "../../runner/run/acquire-keys.ts";
import { type RunOptions, runCommandUnderLease } from "../../runner/run/run-under-lease.ts";
import { briefCall, orUnknown } from "../lease/earlier-store.ts";
import { shortLeaseText, warnOfPrefix, withWaitNotice } from "../lease/lease-notes.ts";
import { note } from "../output/output.ts";
import { afterCommand, afterCommit, changeCounter, Shell } from "../shell/shell.ts";
import { changesText } from "../txn/txn-output.ts";
import { runEnvironment } from "./run-environment.ts";
import { warnOfColon } from "./run-options.ts";
import { type RunnerInput, withConnections } from "./runner-connections.ts";

interface RunInput extends RunnerInput {
  readonly call: LockdCall;
  /** For messages before the command starts, which must not precede a failure in JSON. */
  readonly sayWaiting: (text: string) => void;
}

const secondSlotText =
  "warning: the lockd run around this one holds a slot already; if all holders wait for a " +
  "second one, they wait forever";

/** True if the request is for a slot, and the enclosing run holds one of the same key. */
function holdsSlotOf({ namespace, key, slots }: RunKey, env: NodeJS.ProcessEnv): boolean {
  if (slots === undefined || env.LOCKD_SLOT === undefined) return false;
  const held = { namespace: env.LOCKD_CLIENT_NAMESPACE, key: env.LOCKD_KEY };
  return sameKey({ namespace, key: `${key}/${env.LOCKD_SLOT}` }, held);
}

/** Even with `--quiet`, because nothing else tells of this loss. */
async function warnOfStaged({ transactions }: Lockd, txnIds: readonly string[]): Promise<void> {
  const shell = new Shell(process.env);
  const left = txnIds.map(async (txnId) => {
    const { staged } = shell.history(txnId);
    // Another program may have committed them.
    const state = staged.length > 0 && (await orUnknown(txnState(transactions, txnId, briefCall)));
    return state === "commit" ? [] : staged;
  });
  const names = changesText((await Promise.all(left)).flat());
  if (names === "") return;
  note(
    `lockd run: warning: the command has left ${names} staged, and not committed; after a ` +
      "commit or rollback of its own, a command must commit its later changes itself",
  );
}

/** @returns the exit code @throws when an acquire fails or the command cannot be started */
export function startRun(options: RunOptions, run: RunInput): Promise<number> {
  const { connection, input, call, say, sayWaiting } = run;
  const { mode } = connection;
  const { ttlSeconds } = options.timing;
  warnOfPrefix(options.keys, sayWaiting);
  warnOfColon(options.keys, sayWaiting);
  return withConnections(run, 1, ({ islands, modes, database, env }) =>
    runCommandUnderLease(options, {
      ...connection,
      islands,
      database,
      changeCounter,
      afterCommand,
      afterCommit,
      call,
      env: input.env,
      commandEnvironment: (main, leases, clusterId) =>
        runEnvironment(main, leases, { mode, env, modes, ttlSeconds, transaction: { clusterId } }),
      say,
      warn: (text) => note(`lockd run: ${text}`),
      reportWait: (acquiring, lockd, request) =>
        withWaitNotice(acquiring, lockd, request, (text) => {
          sayWaiting(text);
          if (holdsSlotOf(request, input.env)) sayWaiting(secondSlotText);
        }),
      reportStaged: (txnIds) => warnOfStaged(connection.lockd, txnIds),
      reportShortLease: (keys, grantedSeconds) =>
        say(shortLeaseText(keys, grantedSeconds, ttlSeconds)),
    }),
  );
}
