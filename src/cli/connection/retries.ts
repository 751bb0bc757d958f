/** What `--retries` means for the calls of a command. */
import type { HttpLockdOptions } from "../../http/http-options.ts";
import { firstGiven } from "../lease/lease-input.ts";
import { note } from "../output/output.ts";
import { plainText, withoutSecrets } from "../output/plain-text.ts";
import { reasonOf } from "../usage-error.ts";
import { parseWhole } from "../values.ts";
import { clientLog } from "./client-log.ts";
import { clientSetting, type LoadedConfig } from "./config-file.ts";
import type { ConnectInput } from "./connect.ts";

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
  const onRetry = (error: unknown, retry: number): void => {
    const log = clientLog(input, config);
    const text = `retry ${retry}: ${plainText(withoutSecrets(reasonOf(error)))}`;
    if (log !== undefined) log("warn", `client.retry ${text}`);
    // On a terminal the pauses would look like a hang.
    else if (retry === 1 && process.stderr.isTTY) note(text);
  };
  return { failureRetries, insistence: insists ? { isAsked, onRetry } : undefined };
}
