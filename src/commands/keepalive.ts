import { setTimeout as sleep } from "node:timers/promises";
import type { TransportCall } from "../api/transport-call.ts";
import { Flags, keyArgs, leaseFlags, outputFlag } from "../cli/flags.ts";
import { LeaseCommand } from "../cli/lease/lease-command.ts";
import { noteShortLease } from "../cli/lease/lease-notes.ts";
import { timeText } from "../cli/lease/lease-output.ts";
import { renewThroughOutage } from "../cli/lease/repeated-renewal.ts";
import { exportLine } from "../cli/output/eval-output.ts";
import { formatOf, jsonText, writeOut } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";
import { renewalSeconds } from "../cli/shell/shell-rules.ts";
import { type Hold, heldSince } from "../client/leases/lease-keeper.ts";
import { SystemClock } from "../platform/clock.ts";
import { isoTime } from "../platform/text.ts";
import { parseTimeLimit, parseTtlSeconds } from "../platform/values.ts";

export default class KeepAlive extends LeaseCommand {
  static override summary = "Renew a lease";
  static override description =
    "The lease then ends --ttl from now. With --every below 30s, or for a lease that this shell " +
    "has not acquired, the default is 30s. " +
    "After its first renewal, --every outlasts an outage until about 6s before the lease ends. " +
    "Exit code 6: the lease is lost; stop what it guarded.";
  static override examples = ["lockd keepalive --ttl 1m", "lockd keepalive --ttl 30s --every 10s"];
  static override args = keyArgs;
  static override flags = {
    ...leaseFlags,
    ttl: Flags.string({
      description: "lease time from now on; default that of the acquire, and at least 30s",
    }),
    every: Flags.string({
      description: "keep renewing at this interval, until interrupted or the lease is lost",
    }),
    output: outputFlag("json", "text", "env"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(KeepAlive);
    const typedSeconds = flags.ttl === undefined ? undefined : parseTtlSeconds(flags.ttl, "--ttl");
    const everyMs = flags.every === undefined ? 0 : parseTimeLimit(flags.every, "--every");
    const output = formatOf(flags);
    const call = this.interruptibleCall();
    const { lockd, lease, known } = await this.connectAsHolder(flags, args.key, {
      txn: "optional",
    });
    const ttlSeconds = typedSeconds ?? renewalSeconds(known, everyMs);
    const clock = new SystemClock();
    const renew = async (how: TransportCall) => {
      const times = { sentAt: clock.monotonicMs(), renewedAt: performance.now() };
      const { expiresAtUnix } = await lockd.keepAlive({ ...lease, ttlSeconds }, how);
      return { ...lease, ...times, expiresAtUnix, ttlSeconds };
    };
    let hold: Hold | undefined;
    do {
      const renewed = await (hold ? renewThroughOutage(renew, call, { clock, hold }) : renew(call));
      const grantedMs = hold?.ttlMs ?? (await noteShortLease(lockd, renewed)) * 1_000;
      hold = heldSince(renewed.sentAt, grantedMs);
      await writeOut(rendered(renewed.expiresAtUnix, output, everyMs > 0));
    } while (everyMs > 0 && (await sleep(everyMs, true, call).catch(() => false)));
  }
}

function rendered(expiresAtUnix: number, output: string, repeated: boolean): string {
  if (output === "env") return `${exportLine("LOCKD_CLIENT_EXPIRES_UNIX", expiresAtUnix)}\n`;
  if (output === "text") return asLines(`expires_at_unix: ${timeText(expiresAtUnix)}`);
  const value = { expires_at_unix: expiresAtUnix, expires_at_iso: isoTime(expiresAtUnix) };
  return repeated ? `${JSON.stringify(value)}\n` : jsonText(value);
}
