/** The output of `lockd verify store`. */

import { jsonText } from "../../../cli/output/output.ts";
import { asLines } from "../../../cli/output/plain-text.ts";
import type { StoreReport } from "../storage/verify.ts";

/** The report of `verify store` for people. */
export function verifyText(report: StoreReport): string {
  const lines = [...headLines(report), ""];
  if (report.checks.length === 0) {
    lines.push("Storage verification not implemented for this backend");
    return asLines(lines);
  }
  for (const { name, ok, error, warning, info, fix } of report.checks) {
    const more = error ?? (warning === undefined ? info : `warning: ${warning}`);
    lines.push(`${ok ? "✔" : "✘"} ${name}${more === undefined ? "" : `: ${more}`}`);
    if (fix !== undefined) lines.push(`  fix: ${fix}`);
  }
  lines.push(report.passed ? "Storage verification succeeded." : "Storage verification failed.");
  const policy = report.recommended_policy;
  if (policy) lines.push("", "Recommended AWS IAM policy:");
  return asLines(lines) + (policy ? jsonText(policy) : "");
}

function headLines(report: StoreReport): string[] {
  const { store, provider, endpoint, insecure, bucket, prefix, credentials: key, hint } = report;
  const fields = {
    Store: store,
    Provider: provider,
    Endpoint: endpoint && `${endpoint} (insecure:${insecure})`,
    "Bucket/Container": bucket,
    Prefix: prefix,
    AccessKey:
      key && `${key.access_key || "none"} (has_secret:${key.has_secret} source:${key.source})`,
    Hint: hint,
  };
  return Object.entries(fields).flatMap(([name, value]) => (value ? [`${name}: ${value}`] : []));
}
