/**
 * The flags of `lockd work` and `lockd subscribe --exec`, and the worker's options that they stand
 * for.
 */

import { UsageError } from "../../api/usage-error.ts";
import { parseDuration, parseTimeLimit } from "../../platform/values.ts";
import { Flags, type ParsedFlags } from "../flags.ts";
import { wholeInput } from "../queue/queue-input.ts";
import { closeTimeoutOf } from "../run/run-options.ts";

/** Commands at once, at most: each is a process, and a few open files of ours. */
const concurrencyMax = 256;

/** Milliseconds between SIGTERM and SIGKILL. */
const termGraceMsDefault = 5_000;

/** Flags of everything that runs a command for each message. */
export const workFlags = {
  concurrency: Flags.string({ description: "commands at once", default: "1" }),
  max: Flags.string({ description: "end after so many messages" }),
  "max-deliveries": Flags.string({
    description: "fail a message at once if it was delivered more often",
  }),
  "nack-delay": Flags.string({
    description:
      "pause before a message that failed comes again, 0 for none; default 10s, then four times " +
      "longer each time, up to 15m",
  }),
  "term-grace": Flags.string({
    description: "SIGTERM to SIGKILL, within the lease; default 5s",
  }),
  "payload-dir": Flags.string({ description: "where payloads are kept meanwhile" }),
  transaction: Flags.boolean({
    description: "commit what the command does with its message",
  }),
  islands: Flags.boolean({
    description: "with --transaction: also on other islands",
  }),
} as const;

type WorkFlags = ParsedFlags<typeof workFlags> & {
  readonly "idle-exit"?: string | undefined;
  readonly "close-timeout"?: string | undefined;
  readonly stateful?: boolean | undefined;
};

/** @throws UsageError */
export function workOptionsOf(flags: WorkFlags, command?: unknown) {
  const inTransaction = flags.transaction === true;
  if (inTransaction && command === undefined) {
    throw new UsageError("--transaction needs a command to work in it");
  }
  if (!inTransaction && flags.islands === true) {
    throw new UsageError("--islands is about the transaction of a message; add --transaction");
  }
  if (inTransaction && flags.stateful === true) {
    throw new UsageError(
      "--stateful cannot be combined with --transaction: a state keeps what a failure leaves, " +
        "and a transaction leaves nothing; keep it under a key, with lockd acquire in the command",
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
    inTransaction,
    overIslands: flags.islands === true,
    maxDeliveries: wholeInput(flags["max-deliveries"], "--max-deliveries", 1) ?? Infinity,
    nackDelayMs: nackDelay === undefined ? undefined : parseDuration(nackDelay, "--nack-delay"),
    termGraceMs,
    payloadDirectory: flags["payload-dir"],
  };
}
