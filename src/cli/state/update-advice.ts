/** Corrects `lockd update KEY VALUE`, which is how other stores spell it. */
import { existsSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";
import { isJsonText } from "../input/input.ts";
import { leaseAdvice } from "../lease/lease-input.ts";
import { shellLine } from "../output/suggestions.ts";

/** @param argv normalized, so that the arguments come first @throws UsageError */
export function refuseKeyAndValue([key, value, ...flags]: readonly string[]): void {
  if (key === undefined || value === undefined || key.startsWith("-") || /^-\D/.test(value)) return;
  // With a third argument, or a second key or input, the intention is unclear.
  if (!flags.every((word) => /^--(?!key=|data=|file=)./.test(word))) return;
  const isJson = isJsonText(value) || orUndefined(() => JSON.parse(value)) !== undefined;
  const data = `--data=${isJson ? value : JSON.stringify(value)}`;
  const input = value === "-" || existsSync(value) ? `--file=${value}` : data;
  const words = ["update", `--key=${key}`, input, ...flags];
  throw new UsageError(
    `the key and its state are flags: lockd ${shellLine(words) ?? "update -k KEY -d JSON"}; ` +
      `unless you hold the key, ${leaseAdvice(key, words)}`,
  );
}
