import { describe, expect, test } from "vitest";
import { nearest } from "../../src/api/nearest.ts";
import { UsageError } from "../../src/api/usage-error.ts";
import { arrangeWords } from "../../src/cli/launch.ts";
import { exportLine } from "../../src/cli/output/eval-output.ts";
import { prettyJson } from "../../src/cli/output/output.ts";
import { parseCommitOn } from "../../src/cli/run/run-options.ts";
import { spanText } from "../../src/platform/text.ts";
import {
  parseDuration,
  parseSize,
  parseSwitch,
  parseTimeout,
  parseTtlSeconds,
  parseWhole,
} from "../../src/platform/values.ts";

describe("values as users type them", () => {
  test.each([
    ["1m30s", 90_000],
    ["250ms", 250],
    ["1.5h", 5_400_000],
    ["0", 0],
    [" 2s ", 2_000],
    ["5us", 0.005],
  ])("duration %s", (text, ms) => expect(parseDuration(text, "--x")).toBeCloseTo(ms, 6));

  test.each(["", "5", "s", "1m 30s", "-1s", "1x", "1m30"])("not a duration: %j", (text) => {
    expect(() => parseDuration(text, "--x")).toThrow(UsageError);
  });

  test.each([
    ["100MiB", 104_857_600],
    ["4.2MB", 4_200_000],
    ["64", 64],
    ["1 kib", 1024],
    ["2GB", 2e9],
  ])("size %s", (text, bytes) => expect(parseSize(text, "x")).toBe(bytes));

  test.each(["", "MB", "1.2.3kB", "5 XB", "-1"])("not a size: %j", (text) => {
    expect(() => parseSize(text, "x")).toThrow(UsageError);
  });

  test("ttl is rounded up and positive; switches and whole numbers are strict", () => {
    expect(parseTtlSeconds("100ms", "--ttl")).toBe(1);
    expect(() => parseTtlSeconds("0", "--ttl")).toThrow(/more than 0/);
    expect([parseSwitch("on", "x"), parseSwitch("F", "x")]).toEqual([true, false]);
    expect(() => parseSwitch("maybe", "x")).toThrow(UsageError);
    expect(() => parseWhole("0", "--fencing-token", 1)).toThrow(/at least 1/);
  });

  test("a timeout of 0 or less is the default", () => {
    const parsed = ["0", "0s", "-1", "-5s", "2s"].map((text) => parseTimeout(text, "--x"));
    expect(parsed).toEqual([undefined, undefined, undefined, undefined, 2_000]);
    expect(() => parseTimeout("-5x", "--x")).toThrow(UsageError);
  });

  test("commit rules", () => {
    expect([0, 3, 4].map(parseCommitOn("0, 3"))).toEqual([true, true, false]);
    expect(parseCommitOn("any")(7)).toBe(true);
    expect(parseCommitOn("never")(0)).toBe(false);
    expect(() => parseCommitOn("zero")).toThrow(UsageError);
  });
});

describe("the command line", () => {
  const names = ["acquire", "serve", "verify:store", "rm", "index:flush"];
  const program = {
    ids: Object.fromEntries(names.map((name) => [name, name])),
    leadingFlags: [
      { name: "server", char: "s", takesValue: true },
      { name: "verbose", char: "v", takesValue: false },
      { name: "store", takesValue: true },
      { name: "disable-mtls", takesValue: false },
    ],
  };

  test.each([
    [["acquire", "k"], "acquire", ["k"]],
    [["-v", "-s", "u", "acquire", "k"], "acquire", ["-v", "-s", "u", "k"]],
    [["--server=u", "verify", "store"], "verify:store", ["--server=u"]],
    [["--store", "mem://"], "serve", ["--store", "mem://"]],
    [["-v", "acquire", "k", "--", "-x"], "acquire", ["-v", "k", "--", "-x"]],
    [["index", "-n", "x", "flush", "-m", "wait"], "index:flush", ["-n", "x", "-m", "wait"]],
    [["client", "index", "--namespace=x", "flush"], "index:flush", ["--namespace=x"]],
    [["acquire", "-n", "x", "k"], "acquire", ["-n", "x", "k"]],
    [["nope"], undefined, ["nope"]],
    [["--help"], undefined, ["--help"]],
  ])("%j", (words, id, rest) => {
    expect(arrangeWords(words, program)).toMatchObject({ id, words: rest });
  });

  test("the legacy long form is recognized", () => {
    const words = ["-v", "client", "rm", "k"];
    const arranged = { id: "rm", words: ["-v", "k"], longForm: true };
    expect(arrangeWords(words, program)).toEqual(arranged);
  });

  test("an unknown flag in front of a command is refused", () => {
    expect(() => arrangeWords(["-z", "acquire"], program)).toThrow(/unknown flag -z/);
  });

  test("the closest word is suggested, if any is close", () => {
    expect(nearest("acqire", ["acquire", "release"])).toBe("acquire");
    expect(nearest("xyzzy", ["acquire", "release"])).toBeUndefined();
    expect(nearest("--engine", ["--inline"])).toBeUndefined();
    expect(nearest("--namspaec", ["--inline", "--namespace"])).toBe("--namespace");
  });
});

describe("output", () => {
  test("assignments survive eval, whatever is in them", () => {
    expect(exportLine("A", "web-7:1/x")).toBe('export A="web-7:1/x"');
    expect(exportLine("A", "$(touch x)'s")).toBe("export A='$(touch x)'\\''s'");
    expect(exportLine("A", "")).toBe('export A=""');
  });

  test("pretty JSON keeps the spelling of everything", () => {
    const compact = '{"b":1.0,"a":[],"c":{"d":[1e5,"x,{:\\"}"]},"e":{}}';
    const pretty = prettyJson(compact);
    expect(pretty.replace(/\n */g, "").replace(/": /g, '":')).toBe(compact);
    expect(pretty).toContain('  "b": 1.0,\n');
  });

  test("time spans are formatted for people", () => {
    expect([999, 61_000, 3_725_000].map(spanText)).toEqual(["1s", "1m 01s", "1h 02m"]);
  });
});
