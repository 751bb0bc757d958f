/**
 * The flags of `lockd work` and `lockd subscribe --exec`, and the worker's options that they stand
 * for.
 */

import { UsageError } from "../../api/usage-error.ts";
import { parseDuration, parseTimeLimit } from "../../platform/values.ts";
import { Flags, type ParsedFlags, postgresFlag } from "../flags.ts";
import { wholeInput } from "../queue/queue-input.ts";
import { closeTimeoutOf, lingerFlag, lingerOf, positiveTime } from "../run/run-options.ts";
import type { RunnerDatabase } from "../run/runner-connections.ts";

/** Commands at once, at most: each is a process, and a few open files of ours. */
const concurrencyMax = 256;

/** Milliseconds between SIGTERM and SIGKILL. */
const termGraceMsDefault = 5_000;

/** Flags of everything that runs a command for each message. */
export const workFlags = {
  concurrency: Flags.string({ description: "commands at once", default: "1" }),
  max: Flags.string({ description: "exit after this many messages" }),
  limit: Flags.string({ description: "stop a command after this time, and count a failure" }),
  linger: lingerFlag,
  "max-deliveries": Flags.string({
    description: "after N deliveries, fail a message without running the command",
  }),
  "nack-delay": Flags.string({
    description:
      "pause before a failed message is delivered again, 0 for none; default 10s, then four " +
      "times longer each time, up to 15m",
  }),
  "permanent-exit": Flags.string({
    description: "the exit code with which the command makes its message a dead letter at once",
    helpValue: "CODE",
  }),
  "keep-stderr": Flags.boolean({
    description: "store the end of a failed command's stderr, for all who may read the queue",
  }),
  "term-grace": Flags.string({
    description: "time between SIGTERM and SIGKILL; both come before the lease ends; default 5s",
  }),
  "payload-dir": Flags.string({
    description: "directory for payload files while the command runs",
  }),
  transaction: Flags.boolean({
    description: "commit the command's changes and the ack together",
  }),
  islands: Flags.boolean({
    description: "with --transaction: let the transaction span islands",
  }),
  postgres: postgresFlag("--transaction, with lockd sql in this database; or none"),
} as const;

type WorkFlags = ParsedFlags<typeof workFlags> & {
  readonly "idle-exit"?: string | undefined;
  readonly "close-timeout"?: string | undefined;
  readonly stateful?: boolean | undefined;
};

/** @throws UsageError */
function permanentExitOf(text: string | undefined, command: unknown): number | undefined {
  if (text === undefined) return undefined;
  if (command === undefined) throw new UsageError("--permanent-exit needs a command; add --exec");
  const code = /^\d+$/.test(text) ? Number(text) : 0;
  if (code >= 1 && code <= 125 && code !== 75) return code;
  throw new UsageError(
    "--permanent-exit must be one exit code from 1 to 125, and not 75, which defers a message; " +
      "higher codes mean that a command could not be started or was killed",
  );
}

/** `database` implies `--transaction`. @throws UsageError */
export function workOptionsOf(flags: WorkFlags, command?: unknown, database?: RunnerDatabase) {
  const inTransaction = flags.transaction === true || database !== undefined;
  const asked = database?.source ?? "--transaction";
  if (inTransaction && command === undefined) {
    throw new UsageError(`${asked} needs a command; add --exec`);
  }
  const limit = positiveTime(flags.limit, "--limit", parseTimeLimit);
  if (limit !== undefined && command === undefined) {
    throw new UsageError("--limit needs a command; add --exec");
  }
  for (const name of ["linger", "keep-stderr"] as const) {
    if (flags[name] === undefined || flags[name] === false || command !== undefined) continue;
    throw new UsageError(`--${name} needs a command; add --exec`);
  }
  if (!inTransaction && flags.islands === true) {
    throw new UsageError("--islands is about the transaction of a message; add --transaction");
  }
  if (inTransaction && flags.stateful === true) {
    throw new UsageError(
      `--stateful cannot be combined with ${asked}: a message's state survives a failed ` +
        "attempt, but a transaction rolls everything back; store progress under a key instead",
    );
  }
  const concurrency = wholeInput(flags.concurrency, "--concurrency", 1) ?? 1;
  if (concurrency > concurrencyMax) {
    throw new UsageError(`--concurrency may be ${concurrencyMax} at most`);
  }
  const durationOf = (name: "idle-exit" | "term-grace"): number | undefined => {
    const text = flags[name];
    return text === undefined ? undefined : parseTimeLimit(text, `--${name}`);
  };
  const termGraceMs = durationOf("term-grace");
  const nackDelay = flags["nack-delay"];
  return {
    limits: {
      concurrency,
      max: wholeInput(flags.max, "--max", 1) ?? Infinity,
      idleExitMs: durationOf("idle-exit") ?? Infinity,
      closeTimeoutMs: closeTimeoutOf(flags["close-timeout"]),
      termGraceMs: termGraceMs ?? termGraceMsDefault,
    },
    limit: limit && { ...limit, graceMs: termGraceMs ?? termGraceMsDefault },
    linger: lingerOf(flags.linger, termGraceMs ?? termGraceMsDefault),
    inTransaction,
    database,
    maxDeliveries: wholeInput(flags["max-deliveries"], "--max-deliveries", 1) ?? Infinity,
    nackDelayMs: nackDelay === undefined ? undefined : parseDuration(nackDelay, "--nack-delay"),
    permanentExit: permanentExitOf(flags["permanent-exit"], command),
    keepsStderr: flags["keep-stderr"],
    termGraceMs,
    payloadDirectory: flags["payload-dir"],
  };
}
