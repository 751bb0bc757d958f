/** The fast and the full tier together run every test file, seed and set-up exactly once. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import config from "../vitest.config.ts";
import { setUps, setUpsOf } from "./conformance/set-ups.ts";
import { suites } from "./conformance/suites.ts";
import { versionFaults } from "./node-versions/version-faults.ts";
import {
  endToEndCore,
  helpersOf,
  longFiles,
  matches,
  onEveryNode,
  seedRange,
  slowFiles,
} from "./tiers.ts";

const root = path.join(import.meta.dirname, "..");
const read = (file: string): string => readFileSync(path.join(root, file), "utf8");
const { scripts } = JSON.parse(read("package.json")) as { scripts: Record<string, string> };
const projects = (config.test?.projects ?? []) as { test: { name: string; include: string[] } }[];
const allFiles = globSync("{src,test,bench,scripts,examples,devenv,docs}/**/*.{test,spec}.*", {
  cwd: root,
}).sort();

/** The commands that a script of package.json runs, with the scripts that it calls. */
function commandsOf(name: string): string[] {
  const command = scripts[name] ?? expect.unreachable(`there is no script ${name}`);
  const called = /^(?:nice )?run-[sp] (.*)/.exec(command)?.[1]?.split(" ");
  return called?.filter((word) => !word.startsWith("-")).flatMap(commandsOf) ?? [command];
}

/** The files of the projects that a script selects. */
function filesOf(script: string): string[] {
  const selected = commandsOf(script).flatMap(
    (command) => /^vitest run --project '(.*)'$/.exec(command)?.[1] ?? [],
  );
  return projects.flatMap(({ test }) => (matches(test.name, selected) ? test.include : []));
}

test("every test file runs in exactly one tier", () => {
  expect(["test", "test:full", "test:long"].flatMap(filesOf).sort()).toEqual(allFiles);
});

test("every entry in the lists of the tiers matches a test file", () => {
  const listed = [...endToEndCore, ...slowFiles, ...longFiles];
  expect(listed.filter((file) => !allFiles.includes(file))).toEqual([]);
  expect(onEveryNode.filter((one) => !allFiles.some((file) => matches(file, [one])))).toEqual([]);
});

test("the fast tier needs no service and no extra program", () => {
  const needsMore = (helper: string): boolean => /\/(services|needs|tmux)\.ts$/.test(helper);
  expect(filesOf("test").filter((file) => helpersOf(file).some(needsMore))).toEqual([]);
  expect(helpersOf("test/e2e/s3.test.ts").some(needsMore)).toBe(true);
});

test("the full tier adds seeds, chaos tests and other versions, and the long one the soak", () => {
  expect(commandsOf("test").join("\n")).toContain("test/sim/main.ts --tier fast");
  for (const part of ["sim/main.ts --tier full", "chaos/", "node-versions/"]) {
    expect(commandsOf("test:full").join("\n")).toContain(`test/${part}`);
  }
  expect(commandsOf("test:long").join("\n")).toContain("test/soak/");
});

test.each([1, 9, 10, 18, 1000])("the tiers divide a third of %i seeds between them", (count) => {
  const seeds = (tier?: "fast" | "full"): number[] => {
    const range = seedRange(tier, { first: 500, count });
    return Array.from({ length: range.count }, (_, at) => range.first + at);
  };
  expect(seeds()).toHaveLength(count);
  expect(seeds("fast")[0]).toBe(500);
  expect([...seeds("fast"), ...seeds("full")]).toEqual(seeds().slice(0, Math.ceil(count / 3)));
  expect(commandsOf("test:long")).toContain("node test/sim/main.ts");
});

test("every conformance set-up runs in exactly one tier, and every suite in the fast one", () => {
  const runners = (script: string): string[] =>
    filesOf(script).flatMap((file) => /^describeSetUps\("(\w+)"\)/m.exec(read(file))?.[1] ?? []);
  expect([runners("test"), runners("test:full")]).toEqual([["fast"], ["full"]]);
  const names = [...setUpsOf("fast"), ...setUpsOf("full")].map(([name]) => name);
  expect(names.sort()).toEqual(Object.keys(setUps).sort());
  const fastSuites = setUpsOf("fast").flatMap(([, setUp]) => setUp.suites);
  expect(new Set(fastSuites)).toEqual(new Set(Object.keys(suites)));
});

test("every exported group of conformance cases belongs to a suite", () => {
  const files = globSync("test/conformance/*-cases.ts", { cwd: root });
  const exported = files.flatMap((file) =>
    [...read(file).matchAll(/^export function (\w+Cases)\(fixture/gm)].map(([, name]) => name),
  );
  const listed = Object.values(suites).flatMap((groups) => groups.map(({ name }) => name));
  expect(new Set(listed)).toEqual(new Set(exported));
});

test("a run on one Node.js does not count if a process ran on another, or lockd on none", () => {
  const lockd = { version: "v26.1.0", program: "/a/bin/lockd.js" };
  expect(versionFaults([lockd], "v26.1.0")).toEqual([]);
  expect(versionFaults([lockd, { ...lockd, version: "v24.0.0" }], "v26.1.0")).toEqual([
    "/a/bin/lockd.js ran on v24.0.0",
  ]);
  expect(versionFaults([], "v26.1.0")).toEqual(["bin/lockd.js was never started"]);
});
