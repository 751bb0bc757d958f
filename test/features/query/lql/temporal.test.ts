import { describe, expect, it, test } from "vitest";
import {
  compareTemporals,
  parseTemporal,
  type Temporal,
  temporalMacro,
  temporalOfMacro,
  temporalsEqual,
} from "../../../../src/features/query/lql/temporal.ts";
import { fc } from "../../../support/seeded-fc.ts";

function time(text: string): Temporal {
  const literal = parseTemporal(text);
  if (literal === undefined) throw new Error(`${text} is no time`);
  return literal;
}

describe("temporal literals", () => {
  test.each([
    "2025-02-29",
    "2025-13-01",
    "2025-00-01",
    "2025-01-00",
    "2025-04-31",
    "1900-02-29",
    "25-01-01",
    "2025-1-1",
    "2025-01-01T",
    "2025-01-01T10",
    "2025-01-01 10:00:00 CST",
    "2025-01-01 10:00:00 PM",
    "2025-01-01 10:00:00+00 BC",
    "2025-01-01T10:00:00[Europe/Paris]",
    "2025-01-01T24:00:00Z",
    "2025-01-01T10:60:00Z",
    "2025-01-01T23:59:60Z",
    "2025-01-01T10:00:00.Z",
    "2025-01-01T10:00:00+020",
    "2025-01-01T10:00:00+24:00",
    "2025-01-01T10:00:00ZZ",
    "2025-01-01T10:00:00Z+01:00",
    "2025-01-01Z",
    "now",
    " 2025-01-01",
    "٢٠٢٥-01-01",
  ])("%j is not a literal", (text) => {
    expect(parseTemporal(text)).toBeUndefined();
  });

  it("reads fractions, offsets and times without zone", () => {
    expect(time("2025-03-01T10:00:00.5+02:00")).toEqual({
      kind: "instant",
      seconds: Date.UTC(2025, 2, 1, 8) / 1_000,
      nanos: 500_000_000,
      day: Date.UTC(2025, 2, 1) / 86_400_000,
    });
    expect(time("2025-03-01T10:00:00.000000001")).toMatchObject({ nanos: 1 });
    expect(temporalsEqual(time("2025-03-01T10:00:00"), time("2025-03-01T10:00:00Z"))).toBe(true);
    expect(time("0000-02-29")).toMatchObject({ kind: "date" });
  });

  test.each([
    ["2025-03-01 10:00:00", "10:00:00"],
    ["2025-03-01T10:00", "10:00:00"],
    ["2025-03-01t10:00:00z", "10:00:00"],
    ["2025-03-01 10:00:00.123456+02", "08:00:00.123456"],
    ["2025-03-01T10:00:00+0200", "08:00:00"],
    ["2025-03-01 10:00:00 -0330", "13:30:00"],
    ["2025-03-01 10:00:00.1234567 +05:45", "04:15:00.1234567"],
    ["2025-03-01 10:00:00 UTC", "10:00:00"],
    ["2025-03-01 10:00:00 GMT+0100", "09:00:00"],
    ["2025-03-01 10:00:00,25", "10:00:00.25"],
    ["2025-03-01T10:00:00.123456789999Z", "10:00:00.123456789"],
    ["2025-03-01 10:00:00.5 +0100 CET m=+0.000012", "09:00:00.5"],
    ["2025-03-01T10:00+01:00[Europe/Paris]", "09:00:00"],
  ])("%j is %s in UTC", (text, utc) => {
    expect(time(text)).toEqual(time(`2025-03-01T${utc}Z`));
  });

  it("counts seconds as the calendar does", async () => {
    const instants = fc.date({
      min: new Date("0000-01-01T00:00:00Z"),
      max: new Date("9999-12-31T23:59:59Z"),
      noInvalidDate: true,
    });
    await fc.assert(
      fc.property(instants, (instant) => {
        const text = instant.toISOString();
        const seconds = Math.floor(instant.getTime() / 1_000);
        const nanos = (instant.getTime() - seconds * 1_000) * 1e6;
        expect(parseTemporal(text)).toMatchObject({ kind: "instant", seconds, nanos });
      }),
    );
  });

  test.each([
    ["2025-03-01", "2025-03-01T00:00:00Z", 0, true],
    ["2025-03-01", "2025-03-01T23:30:00-05:00", -1, true],
    ["2025-03-02", "2025-03-01T23:30:00-05:00", -1, false],
    ["2025-03-01", "2025-03-01T00:30:00+02:00", 1, true],
    ["2025-03-01T10:00:00Z", "2025-03-01T12:00:00+02:00", 0, true],
    ["2025-03-01T10:00:00.000000001Z", "2025-03-01T10:00:00Z", 1, false],
    ["2025-03-01", "2025-03-01", 0, true],
    ["2025-03-01", "2025-03-02", -1, false],
  ])("%s against %s: order %i, equal %s", (a, b, order, equal) => {
    expect(Math.sign(compareTemporals(time(a), time(b)))).toBe(order);
    expect(temporalsEqual(time(a), time(b))).toBe(equal);
    expect(temporalsEqual(time(b), time(a))).toBe(equal);
  });

  it("resolves macros with the clock that is passed in", () => {
    const nowMs = Date.UTC(2025, 0, 1, 5, 0, 0, 250);
    expect(temporalOfMacro("now", nowMs)).toEqual(time("2025-01-01T05:00:00.25Z"));
    expect(temporalOfMacro("today", nowMs)).toEqual(time("2025-01-01"));
    expect(temporalOfMacro("yesterday", nowMs)).toEqual(time("2024-12-31"));
    expect(temporalMacro("ToDay")).toBe("today");
    expect(temporalMacro("tomorrow")).toBeUndefined();
  });
});
