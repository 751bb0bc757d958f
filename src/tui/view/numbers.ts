/** Numbers and times, short enough for a column. */
import { neverUnix } from "../../api/exact-seconds.ts";
import type { QueueCounted, QueueSummary } from "../../api/queues.ts";
import { spanText } from "../../platform/text.ts";

/** `1,234,567`. */
export function grouped(value: number): string {
  return String(value).replace(/\B(?=(\d{3})+$)/g, ",");
}

/** `950`, `12.3k`, `4.1M`: at most five cells. */
export function compact(value: number): string {
  if (value < 10_000) return String(Math.round(value));
  if (value < 999_500) return `${shortened(value / 1_000)}k`;
  return `${shortened(value / 1_000_000)}M`;
}

/** True when the count is only a lower bound. */
export function isAtLeast({ atLeast }: QueueSummary, kind: QueueCounted): boolean {
  return atLeast?.includes(kind) === true;
}

function shortened(value: number): string {
  return value < 99.95 ? value.toFixed(1) : String(Math.round(value));
}

/** Two units at most: `3d 4h`, `2h 05m`, `3m 20s`, `12s`. */
export function ageText(ms: number): string {
  const hours = Math.floor(ms / 3_600_000);
  if (hours >= 24) return `${Math.floor(hours / 24)}d ${hours % 24}h`;
  return spanText(Math.floor(ms / 1000) * 1000);
}

/** A configured duration: `300ms`, `2s`, `2.5s`, `1m 30s`. */
export function durationText(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)}ms`;
  return ms < 60_000 ? `${Math.round(ms / 100) / 10}s` : ageText(ms);
}

/** A rate per second, with one decimal below ten. */
export function rateText(perSecond: number | undefined): string {
  if (perSecond === undefined) return "-";
  if (perSecond === 0) return "0";
  return perSecond < 9.95 ? perSecond.toFixed(1) : compact(perSecond);
}

/** `14:05:09`, local time. */
export function clockText(unixMs: number): string {
  const date = new Date(unixMs);
  const two = (value: number): string => String(value).padStart(2, "0");
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(two).join(":");
}

/** The time of day, after its date unless that is today's. */
export function momentText(unixMs: number, nowMs: number): string {
  if (unixMs >= neverUnix * 1000) return "never";
  const dayOf = (ms: number): string =>
    new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toJSON()?.slice(0, -14) ?? "never";
  const day = dayOf(unixMs);
  if (day === "never") return day;
  return day === dayOf(nowMs) ? clockText(unixMs) : `${day} ${clockText(unixMs)}`;
}

/** `1 byte`, `1,234 bytes`. */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${grouped(count)} ${count === 1 ? one : many}`;
}
