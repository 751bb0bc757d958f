/** Compares a store's clock, which schedules and delays follow, with this machine's. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { spanText } from "../../platform/text.ts";
import { note } from "../output/output.ts";

/** Tolerated difference between the two clocks. */
const offsetMsMax = 2_000;

export const clockAdvice =
  "correct the clocks of the machines (timedatectl set-ntp true), but stop all holders before " +
  "you set that of a database, bucket or file server; if the clocks are right, " +
  'see "The store\'s clock is wrong" in docs/reference/troubleshooting.md';

/** The store's clock showed `nowUnixMs` at some moment of a call. */
export interface ClockSample {
  readonly nowUnixMs: number;
  readonly sentAtMs: number;
  readonly receivedAtMs: number;
}

/** How far the store's clock is probably ahead; negative if it is behind. */
export function leadOf({ nowUnixMs, sentAtMs, receivedAtMs }: ClockSample): number {
  return nowUnixMs - (sentAtMs + receivedAtMs) / 2;
}

/** Undefined unless the clocks differ by more than the duration of the call can explain. */
export function clockProblem(sample: ClockSample): string | undefined {
  const leadMs = leadOf(sample);
  const surelyMs = Math.abs(leadMs) - (sample.receivedAtMs - sample.sentAtMs) / 2;
  if (surelyMs <= offsetMsMax) return undefined;
  const [side, effect] = leadMs > 0 ? ["ahead of", "early"] : ["behind", "late"];
  const offset = `${spanText(Math.abs(leadMs))} ${side} this machine's`;
  return `the store's clock is ${offset}, so schedules run that much ${effect}`;
}

/**
 * Takes the time from the list of schedules. The overview has it too, but without a server that
 * reads every key. Undefined also if the store does not tell its time, for whatever reason.
 */
export async function storeClockProblem(
  lockd: Lockd,
  namespace?: string,
  call?: LockdCall,
): Promise<string | undefined> {
  const sentAtMs = Date.now();
  const list = await lockd.schedules.list({ namespace }, call).catch(() => undefined);
  if (list?.nowUnixMs === undefined) return undefined;
  return clockProblem({ nowUnixMs: list.nowUnixMs, sentAtMs, receivedAtMs: Date.now() });
}

/** For the commands that print or depend on times of the store's clock. */
export async function warnOfStoreClock(
  lockd: Lockd,
  namespace: string | undefined,
  call: LockdCall,
): Promise<void> {
  const problem = await storeClockProblem(lockd, namespace, call);
  if (problem === undefined) return;
  note(`warning: ${problem}; all times shown are by that clock`);
  note(`next: ${clockAdvice}`);
}
