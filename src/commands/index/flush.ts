import { LockdTimeoutError } from "../../api/errors.ts";
import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, keyFlags, outputFlag } from "../../cli/flags.ts";
import { fieldLines, writeResult } from "../../cli/output/output.ts";
import { waitFlags, waitMsOf } from "../../cli/wait-flags.ts";
import { firstGiven, timeLimitMsMax } from "../../platform/values.ts";

export default class IndexFlush extends BaseCommand {
  static override summary = "Add all committed states to the query index";
  static override description =
    "--mode async starts the flush and prints its id; --mode wait returns when all commits are " +
    "indexed.";
  static override examples = [
    "lockd index flush -n orders --mode wait",
    "lockd index flush -o text",
  ];
  static override flags = {
    namespace: keyFlags.namespace,
    mode: Flags.string({
      char: "m",
      options: ["async", "wait"],
      description: "start it, or wait for it; default async",
    }),
    ...waitFlags("for the flush", "0"),
    output: outputFlag("json", "text"),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(IndexFlush);
    const waitMs = waitMsOf(flags, flags.mode === "wait" ? "forever" : "0");
    const mode = waitMs > 0 ? "wait" : "async";
    if ((flags.mode ?? mode) !== mode) throw new UsageError("--mode contradicts --wait");
    const request = { namespace: firstGiven(flags.namespace), mode };
    const timeoutMs = waitMs > 0 && waitMs <= timeLimitMsMax ? waitMs : undefined;
    const { lockd } = await this.connect();
    const call = { ...this.call, timeoutMs, signal: limited(this.interruptible(), timeoutMs) };
    const result = await lockd.queries.flushIndex(request, call);
    const value = {
      namespace: result.namespace,
      mode: result.mode,
      accepted: true,
      flushed: result.flushed,
      pending: result.pending,
      index_seq: result.indexSeq,
      flush_id: result.flushId,
    };
    await writeResult(flags, value, fieldLines(value));
  }
}

/** Adds the timeout to the signal, because an inline engine ignores `timeoutMs`. */
function limited(signal: AbortSignal, timeoutMs: number | undefined): AbortSignal {
  if (timeoutMs === undefined) return signal;
  const late = new AbortController();
  const message = "the flush has not ended within --wait; what is indexed so far stays so";
  const error = new LockdTimeoutError("timeout", message, { operation: "index flush" });
  setTimeout(() => late.abort(error), timeoutMs).unref();
  return AbortSignal.any([signal, late.signal]);
}
