/** What `--retries` means for the calls of a command. */

import { reasonOf } from "../../api/usage-error.ts";
import type { HttpLockdOptions } from "../../client/transports/http/http-options.ts";
import { plainText, withoutSecrets } from "../../platform/text.ts";
import { firstGiven, parseWhole } from "../../platform/values.ts";
import { note } from "../output/output.ts";
import { clientLog } from "./client-log.ts";
import { clientSetting, type LoadedConfig } from "./config-file.ts";
import type { ConnectInput } from "./mode.ts";

/** Milliseconds of pauses that need no explanation. */
const silentMs = 1_000;

/** Undefined unless somebody has chosen a number. @throws UsageError */
export function retriesOf({ flags }: ConnectInput, config: LoadedConfig): number | undefined {
  const text = firstGiven(flags.retries, clientSetting(config, "retries"));
  return text === undefined ? undefined : Math.max(0, parseWhole(text, "--retries", -1));
}

/** @throws UsageError */
export function retryOptions(input: ConnectInput, config: LoadedConfig): HttpLockdOptions {
  const failureRetries = retriesOf(input, config);
  const isAsked = failureRetries !== undefined;
  const insists = input.insists === "always" || (input.insists === "if-asked" && isAsked);
  let pausedMs = 0;
  const onRetry = (error: unknown, retry: number, pauseMs: number): void => {
    const reason = plainText(withoutSecrets(reasonOf(error)));
    const isNews = pausedMs < silentMs && pausedMs + pauseMs >= silentMs;
    pausedMs += pauseMs;
    clientLog(input, config)?.("warn", `client.retry retry ${retry}: ${reason}`);
    if (isNews && !isQuiet(input)) note(`trying again (see --retries): ${reason}`);
  };
  return { failureRetries, insistence: insists ? { isAsked, onRetry } : undefined };
}

/** With `--json`, stderr is one error object. */
function isQuiet({ typed }: ConnectInput): boolean {
  return typed.has("json") || typed.has("quiet");
}
