/** The report of `lockd doctor`: one line per check, and a fix for each problem. */

import { takeOverAdvice } from "../../../../api/deciders.ts";
import type { Finding, Level } from "../../../../cli/output/finding.ts";
import { asLines, columns } from "../../../../cli/output/plain-text.ts";
import { plural, withoutSecrets } from "../../../../platform/text.ts";

export interface Diagnosis {
  readonly findings: readonly Finding[];
  readonly failures: number;
  readonly warnings: number;
}

/** Without `--take-over`, a copy refuses to settle. */
const copyAdvice =
  `this database is an upgrade or a copy of the one that it waits for; ${takeOverAdvice} ` +
  "with this store; otherwise settle it with the URL of the original";

export function diagnosisOf(found: readonly Finding[]): Diagnosis {
  // A store and each of its servers report the same transactions, and servers the same islands.
  const isRepeated = ({ name, text }: Finding, at: number): boolean =>
    (name === "transactions" || name === "island version") &&
    found.findIndex((other) => other.text === text) < at;
  const checked = found.find(({ name }) => name === "postgres schema")?.database;
  const isCopy = (awaited: Finding["database"]): boolean =>
    awaited?.fingerprint !== undefined &&
    awaited.decider === checked?.decider &&
    awaited.fingerprint !== checked.fingerprint;
  const findings = found
    .filter((one, at) => !isRepeated(one, at))
    .map(({ database, ...finding }) => ({
      ...finding,
      text: withoutSecrets(finding.text),
      ...(finding.name === "transactions" && isCopy(database) && { fix: copyAdvice }),
    }));
  const count = (level: Level): number => findings.filter((one) => one.level === level).length;
  return { findings, failures: count("fail"), warnings: count("warn") };
}

export function diagnosisText({ findings, failures, warnings }: Diagnosis): string {
  const rows = findings.flatMap(({ name, level, text, fix }) => [
    [level.padEnd(4), name, text],
    ...(fix === undefined ? [] : [["", "", `fix: ${fix}`]]),
  ]);
  const verdict = `${plural(failures, "failure")}, ${plural(warnings, "warning")}`;
  return columns(rows) + asLines(verdict);
}

export function diagnosisJson({ findings, failures, warnings }: Diagnosis) {
  return { passed: failures === 0, failures, warnings, checks: findings };
}
