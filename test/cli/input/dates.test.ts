import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { delaySeconds, lifetimeSeconds, msUntil } from "../../../src/cli/input/dates.ts";
import { note } from "../../../src/cli/output/output.ts";

vi.mock("../../../src/cli/output/output.ts", () => ({ note: vi.fn() }));

beforeEach(() => void vi.stubEnv("TZ", "Europe/Berlin"));
afterEach(() => void vi.unstubAllEnvs());

const nowMs = Date.parse("2030-01-01T00:00:00Z");

test("the zone of a date that has none is named, once", () => {
  msUntil("2030-03-01", "--delay", nowMs);
  msUntil("2030-03-02", "--delay", nowMs);
  expect(note).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("Europe/Berlin"));
});

test.each([
  ["30d", "2030-01-31T00:00:00Z"],
  ["1w2d3h", "2030-01-10T03:00:00Z"],
  ["2030-03-01T09:00:00Z", "2030-03-01T09:00:00Z"],
  ["2030-03-01 09:00:01.5 +0200", "2030-03-01T07:00:01.500Z"],
  ["2030-03-01 09:00-05:30", "2030-03-01T14:30:00Z"],
  ["2030-03-01 UTC", "2030-03-01T00:00:00Z"],
  ["2030-03-01", "2030-02-28T23:00:00Z"],
  ["2030-03-01t09:00:00.1234567891z", "2030-03-01T09:00:00.123Z"],
  ["2030-03-31 03:00", "2030-03-31T01:00:00Z"],
])("%s is at %s", (text, moment) => {
  expect(nowMs + msUntil(text, "--delay", nowMs)).toBe(Date.parse(moment));
});

test.each([
  ["01/02/2030", "not a duration or a date"],
  ["1.2.2030", "not a duration or a date"],
  ["tomorrow", "not a duration or a date"],
  ["09:00", "not a duration or a date"],
  ["2030-02-30", "not a duration or a date"],
  ["2030-03-01 23:59:60Z", "not a duration or a date"],
  ["2030-03-01 24:00Z", "not a duration or a date"],
  ["2030-03-01 09:00+24:00", "not a duration or a date"],
  ["2030-03-01 09:00 CST", "not a duration or a date"],
  ["2030-03-31 02:30", "does not exist or comes twice in Europe/Berlin"],
  ["2030-10-27 02:30", "comes twice in Europe/Berlin"],
])("%s is refused", (text, why) => expect(() => msUntil(text, "--delay", nowMs)).toThrow(why));

test.each([
  ["JST-9", "2030-03-01T00:00:00Z"],
  ["", "2030-03-01T09:00:00Z"],
  ["GMT+2", "2030-03-01T11:00:00Z"],
  ["GMT-3", "2030-03-01T06:00:00Z"],
])("TZ=%s has an offset but no usable name", (zone, moment) => {
  vi.stubEnv("TZ", zone);
  expect(nowMs + msUntil("2030-03-01 09:00", "--delay", nowMs)).toBe(Date.parse(moment));
});

test("a past date gives no delay, and is refused as a lifetime", () => {
  expect(delaySeconds("2020-01-01T00:00Z", "--delay")).toBe(0);
  expect(() => lifetimeSeconds("2020-01-01T00:00Z", "--ttl")).toThrow("in the past");
});
