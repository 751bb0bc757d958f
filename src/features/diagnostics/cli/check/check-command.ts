/** Base of the `lockd check` probes: thresholds, one line on stdout, monitoring exit codes. */
import type { Credentials } from "../../../../api/credentials.ts";
import { exitCodes } from "../../../../api/error-registry.ts";
import type { Lockd, LockdCall } from "../../../../api/lockd.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { BaseCommand } from "../../../../cli/base-command.ts";
import type { ConnectFlags } from "../../../../cli/connection/mode.ts";
import { Flags, type ParsedFlags } from "../../../../cli/flags.ts";
import { parseFailure } from "../../../../cli/grammar.ts";
import { failureReport } from "../../../../cli/output/failure-report.ts";
import { jsonText, writeOut } from "../../../../cli/output/output.ts";
import { parseTimeLimit } from "../../../../platform/values.ts";
import {
  type CheckResult,
  type CheckStatus,
  checkExit,
  checkJson,
  checkLine,
  judge,
  type ProbeResult,
  parseRange,
  type Range,
  type Thresholds,
} from "./verdict.ts";

/** A probe must finish before the monitoring system times it out (usually after 10 s). */
const timeoutDefault = "5s";

/** No retries: they would hide the failures that a probe should report. */
const retriesDefault = "-1";

export const thresholdFlags = {
  warning: Flags.string({
    char: "w",
    multiple: true,
    description: "WARNING outside of [METRIC=]RANGE; repeatable",
  }),
  critical: Flags.string({
    multiple: true,
    description: "CRITICAL outside of [METRIC=]RANGE; repeatable",
  }),
} as const;

type ThresholdFlags = ParsedFlags<typeof thresholdFlags>;

/** A range without a metric name applies to the first metric. */
export function thresholdsOf(flags: ThresholdFlags, metrics: readonly string[]): Thresholds {
  return {
    warning: rangesOf(flags.warning ?? [], "--warning", metrics),
    critical: rangesOf(flags.critical ?? [], "--critical", metrics),
  };
}

function rangesOf(
  texts: readonly string[],
  what: string,
  metrics: readonly string[],
): ReadonlyMap<string, Range> {
  return new Map(
    texts.map((text) => {
      const at = text.indexOf("=");
      const name = at === -1 ? (metrics[0] ?? "") : text.slice(0, at).trim();
      if (!metrics.includes(name)) {
        throw new UsageError(`${what} ${text}: the metrics are ${metrics.join(", ")}`);
      }
      return [name, parseRange(text.slice(at + 1), what)];
    }),
  );
}

export interface Probe {
  readonly flags: ConnectFlags & ThresholdFlags & { readonly json?: boolean | undefined };
  readonly metrics: readonly string[];
  readonly collect: (
    lockd: Lockd,
    call: LockdCall,
    credentials?: Credentials,
  ) => Promise<ProbeResult>;
}

/**
 * Always prints one line on stdout and exits with 0, 1, 2 or 3. A failure of the probe itself is
 * UNKNOWN; probes that test reachability set `unreachable` to CRITICAL.
 */
export abstract class CheckCommand extends BaseCommand {
  protected readonly unreachable: CheckStatus = "UNKNOWN";

  /** Parses the flags first, and only then loads the probe's code. */
  protected abstract prepare(): Promise<Probe>;

  override async run(): Promise<void> {
    const { flags, metrics, collect } = await this.prepare();
    const thresholds = thresholdsOf(flags, metrics);
    const timeout = flags.timeout ?? timeoutDefault;
    const retries = flags.retries ?? retriesDefault;
    const limitMs = parseTimeLimit(timeout, "--timeout");
    const call = { correlationId: this.correlationId, timeoutMs: limitMs || undefined };
    const { lockd, credentials } = await this.connect({
      ...this.input,
      flags: { ...flags, timeout, retries },
    });
    const result = judge(this.#name, await collect(lockd, call, credentials), thresholds);
    await print(result, flags.json === true);
  }

  protected override async reportFailure(error: unknown): Promise<void> {
    const report = failureReport(parseFailure(error, this.context.id));
    // A missing right says nothing about the server; a failed handshake may be its fault.
    const lacksRight = report.exitCode === exitCodes.denied && report.json.error !== "tls_fatal";
    const status = lacksRight || report.exitCode === exitCodes.usage ? "UNKNOWN" : this.unreachable;
    const [first = "", ...more] = report.text.replace(/^lockd: /, "").split("\n");
    const line = [first, ...more.filter((one) => lacksRight && one.startsWith("next: "))].join(
      "; ",
    );
    const result: CheckResult = { check: this.#name, status, text: line, metrics: [] };
    await print(result, this.argv.includes("--json")).catch(() => {});
    process.exitCode = checkExit(status);
  }

  get #name(): string {
    return this.context.id.split(":").at(-1) ?? "";
  }
}

async function print(result: CheckResult, asJson: boolean): Promise<void> {
  process.exitCode = checkExit(result.status);
  await writeOut(asJson ? jsonText(checkJson(result)) : checkLine(result));
}
