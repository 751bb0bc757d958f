import { expect, test } from "vitest";
import { leaseSpans } from "../../../src/tui/view-model/polls.ts";
import { sampleLease, sampleNowMs, sampleSnapshot } from "../support/sample-data.ts";

function snapshot(afterMs: number, remainingMs: number) {
  const acquiredAtUnix = sampleNowMs / 1000 - 10;
  const leases = [sampleLease(0, { remainingMs, acquiredAtUnix })];
  return sampleSnapshot({ leases, nowUnixMs: sampleNowMs + afterMs });
}

const wholeMs = (spans: ReturnType<typeof leaseSpans>) =>
  spans.get(sampleLease(0).leaseId)?.wholeMs;

test("until a renewal is seen, a lease is taken to run from its grant", () => {
  const first = leaseSpans(new Map(), snapshot(0, 20_000));
  expect(wholeMs(first)).toBe(30_000);
  expect(wholeMs(leaseSpans(first, snapshot(5_000, 15_000)))).toBe(30_000);
});

test("a renewal reveals the TTL; of several renewals the longest counts", () => {
  const first = leaseSpans(new Map(), snapshot(0, 2_000));
  const renewed = leaseSpans(first, snapshot(3_000, 28_000));
  expect(wholeMs(renewed)).toBe(28_000);
  const again = leaseSpans(renewed, snapshot(13_000, 29_500));
  expect(wholeMs(again)).toBe(29_500);
  expect(wholeMs(leaseSpans(again, snapshot(23_000, 25_000)))).toBe(29_500);
});

test("a TTL that the server reports is used from the first poll on", () => {
  const driver = (remainingMs: number, ttlMs: number) =>
    sampleSnapshot({ leases: [sampleLease(0, { remainingMs, ttlMs })] });
  const first = leaseSpans(new Map(), driver(4_000, 60_000));
  expect(wholeMs(first)).toBe(60_000);
  // A renewal with a different TTL shows immediately.
  expect(wholeMs(leaseSpans(first, driver(15_000, 15_000)))).toBe(15_000);
});

test("a lease older than the maximum TTL is assumed to have been renewed", () => {
  const acquiredAtUnix = sampleNowMs / 1000 - 7_200;
  const leases = [sampleLease(0, { remainingMs: 20_000, acquiredAtUnix })];
  expect(wholeMs(leaseSpans(new Map(), sampleSnapshot({ leases })))).toBe(20_000);
});

test("leases that are not on the current page are forgotten", () => {
  expect(
    leaseSpans(leaseSpans(new Map(), snapshot(0, 1)), sampleSnapshot({ leases: [] })).size,
  ).toBe(0);
});
