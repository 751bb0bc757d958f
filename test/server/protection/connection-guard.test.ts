import { expect, test } from "vitest";
import { ConnectionGuard } from "../../../src/server/protection/connection-guard.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { logLines } from "./log-lines.ts";

const limits = { threshold: 5, windowMs: 30_000, blockMs: 300_000, probeMs: 250 };
const remote = "192.0.2.1";

function guarding() {
  const clock = new ManualClock();
  const { lines, telemetry } = logLines();
  const counted: Record<string, number> = {};
  const guard = new ConnectionGuard({
    limits,
    clock,
    telemetry,
    measures: {
      count(_name, by, { lockd_connguard_event: event = "" }) {
        counted[event] = (counted[event] ?? 0) + by;
      },
    },
  });
  const fail = (times: number, ip = remote): void => {
    for (let at = 0; at < times; at += 1) guard.suspect(ip);
  };
  const events = () => lines.map(({ event }) => event.replace("lockd.connguard.", ""));
  /** Two handshakes at once: of a blocked address, one has to wait. */
  const isBlocked = (ip = remote): boolean => [guard.waitMs(ip), guard.waitMs(ip)][1] !== 0;
  return { guard, clock, lines, events, counted, fail, isBlocked };
}

test("five failures in 30 s block an address for five minutes, and no other", () => {
  const { isBlocked, clock, lines, events, counted, fail } = guarding();
  fail(4);
  clock.work(29_999);
  expect(isBlocked()).toBe(false);
  fail(1);
  expect([isBlocked(), isBlocked("192.0.2.2")]).toEqual([true, false]);
  clock.work(299_999);
  expect(isBlocked()).toBe(true);
  clock.work(1);
  expect(isBlocked()).toBe(false);
  const suspicious = Array(4).fill("suspicious");
  expect(events()).toEqual([...suspicious, "engaged", "blocked", "disengaged"]);
  const all = { level: "warn", sys: "control.connguard", remote };
  expect(lines.slice(3)).toMatchObject([
    { ...all, reason: "tls_handshake", count: 4, threshold: 5 },
    { ...all, reason: "tls_handshake", threshold: 5, window: "30000ms", duration: "300000ms" },
    { ...all, reason: "tls_handshake", threshold: 5, window: "30000ms", duration: "300000ms" },
    { ...all, rejected: 0 },
  ]);
  expect(counted).toEqual({ suspicious: 5, blocked: 1 });
});

test("a blocked address gets ten handshakes a second; what would wait longer is closed", () => {
  const { guard, clock, lines, counted, fail } = guarding();
  fail(5);
  const waits = Array.from({ length: 12 }, () => guard.waitMs(remote));
  const turns = Array.from({ length: 10 }, (_, at) => 100 * (at + 1));
  expect(waits).toEqual([...turns, undefined, undefined]);
  expect([lines.slice(6), counted.rejected]).toMatchObject([[{ reason: "blocked" }], 2]);
  clock.work(2_000);
  expect(guard.waitMs(remote)).toBe(0);
});

test("an accepted certificate ends a block, and its address is never refused again", () => {
  const { guard, events, fail, isBlocked } = guarding();
  fail(5);
  guard.accepted(remote);
  expect([isBlocked(), events().at(-1)]).toEqual([false, "disengaged"]);
  fail(5);
  const waits = Array.from({ length: 100 }, () => guard.waitMs(remote));
  expect(waits.slice(9)).toEqual(Array(91).fill(1_000));
});

test("the window slides: each failure counts for 30 s", () => {
  const { isBlocked, clock, fail } = guarding();
  fail(1);
  clock.work(20_000);
  fail(3);
  clock.work(10_000);
  fail(1);
  expect(isBlocked()).toBe(false);
  fail(1);
  expect(isBlocked()).toBe(true);
});

test("failures during a block neither prolong it nor count after it", () => {
  const { isBlocked, clock, fail } = guarding();
  fail(5);
  clock.work(299_000);
  fail(20);
  clock.work(1_000);
  fail(4);
  expect(isBlocked()).toBe(false);
});

test("handshakes that time out are logged, and never block", () => {
  const { guard, isBlocked, events } = guarding();
  for (let at = 0; at < 6; at += 1) guard.timedOut(remote);
  expect(isBlocked()).toBe(false);
  expect(events()).toEqual(Array(6).fill("deadline"));
});

test("an IPv4 address is the same behind a listener for both IP versions", () => {
  const { isBlocked, lines, fail } = guarding();
  fail(5, `::ffff:${remote}`);
  expect(isBlocked()).toBe(true);
  expect(lines[0]).toMatchObject({ remote });
});

test("10,000 addresses are remembered, and the oldest goes first", () => {
  const { isBlocked, fail } = guarding();
  fail(5);
  fail(5, "192.0.2.2");
  for (let at = 2; at < 10_000; at += 1) fail(1, `2001:db8::${at}`);
  expect(isBlocked()).toBe(true);
  fail(1, "2001:db8::1");
  expect([isBlocked(), isBlocked("192.0.2.2")]).toEqual([false, true]);
});

test("a flood is counted in full, but logs 100 lines a minute and says so", () => {
  const { clock, lines, counted, fail } = guarding();
  for (let at = 0; at < 1_000; at += 1) fail(5, `2001:db8::${at}`);
  expect(counted).toEqual({ suspicious: 5_000, blocked: 1_000 });
  expect(lines.slice(100)).toMatchObject([{ event: "lockd.connguard.muted", duration: "60000ms" }]);
  clock.work(60_000);
  fail(1);
  expect(lines.slice(101)).toMatchObject([{ event: "lockd.connguard.suspicious", remote }]);
});
