/** No test is outside CI: the fast tier, the full tier and the rotation together run them all. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import config from "../vitest.config.ts";
import { setUps, setUpsOf } from "./conformance/set-ups.ts";
import { suites } from "./conformance/suites.ts";
import { waysNamed } from "./installation/ways.ts";
import { stepsOf } from "./rotation/steps.ts";
import { endToEndCore, helpersOf, matches, rotatedFiles, seedRange, slowFiles } from "./tiers.ts";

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
    (command) => /^vitest run .*--project '(.*)'$/.exec(command)?.[1] ?? [],
  );
  return projects.flatMap(({ test }) => (matches(test.name, selected) ? test.include : []));
}

/** The rotation's steps, with the commands in place of their scripts. */
const rotated = stepsOf(1).flatMap(({ command }) => {
  const [, script = command, more = ""] = /^npm run (\S+)(?: --( .*))?$/.exec(command) ?? [];
  return commandsOf(script).map((one) => `${one}${more}`);
});

const filesInCi = [
  ...["test", "test:full"].flatMap(filesOf),
  ...rotated.flatMap((command) => /^vitest run (.+)$/.exec(command)?.[1]?.split(" ") ?? []),
];

const programsOf = (commands: readonly string[]): string[] =>
  commands.flatMap((command) => /\bnode (test\/\S+)/.exec(command)?.[1] ?? []);

/** Test files and programs that CI starts, the modules that they import, and their transcripts. */
const runInCi = new Set(
  [
    // This file imports suites only to compare their lists.
    ...filesInCi.filter((file) => file !== "test/tiers.test.ts"),
    ...programsOf([...["test", "test:full", "test:rotation"].flatMap(commandsOf), ...rotated]),
  ].flatMap((file) => {
    const folder = /^describeTranscripts\(.*\/(transcripts\/.*?)"/m.exec(read(file))?.[1];
    const transcripts = folder ? globSync(`test/${folder}/*.txt`, { cwd: root }) : [];
    return [file, ...helpersOf(file), ...transcripts];
  }),
);

const outsideCi = (files: readonly string[]): string[] =>
  [...new Set(files)].filter((file) => !runInCi.has(file));

test("CI begins with the README's first command, which is one line and the quick start's", () => {
  const marked = /^## Install\n\n.*\n\n<!-- first-command -->\n(```sh\n.*\n```)$/m;
  const block = marked.exec(read("README.md"))?.[1] ?? expect.unreachable("no first command");
  expect(read("docs/guides/quickstart.md")).toContain(block);
  expect(/^part .*/m.exec(read(".ci/run"))?.[0]).toContain('"$first_command"');
});

test("CI runs the README's test command, the full tier and the rotation", () => {
  expect(read("README.md")).toMatch(/<!-- test-command -->\n```sh\n.* && npm test\n/);
  const parts = read(".ci/run").match(/(?<=^part ".*" )(npm run \S+|bash .*)/gm);
  expect(parts).toEqual([
    expect.stringContaining('"$command"'),
    "npm run test:full",
    "npm run test:rotation",
  ]);
});

test("every test file runs in exactly one tier, or in the rotation", () => {
  expect(filesInCi.toSorted()).toEqual(allFiles);
});

test("CI runs every suite, chaos test, scenario, simulation and transcript", () => {
  const patterns = [
    "test/**/{main,simulation,*-cases,*-chaos,*-suite}.ts",
    "test/failover/scenarios/*.ts",
    "test/transcripts/**/*.txt",
  ];
  const all = [...globSync(patterns, { cwd: root }), ...programsOf(Object.values(scripts))];
  // The first is for real accounts; in CI, `cloud/main.test.ts` starts it on local services.
  // The second needs a newer Wine than Debian 12 has.
  // The maker of fixtures is no test, and runs once for each release.
  const tests = all.filter((file) => file !== "test/stored-data/make/main.ts");
  expect(outsideCi(tests)).toEqual(["test/cloud/main.ts", "test/windows/wine.ts"]);
});

test("CI runs every test that the guarantees cite", () => {
  const cited = read("docs/reference/guarantees.md").match(/(?<=`)test\/\S+\.\w+(?=`)/g) ?? [];
  expect(cited.length).toBeGreaterThan(25);
  expect(outsideCi(cited)).toEqual([]);
});

test("the rotation has every way of installing once", () => {
  const ways = rotated.flatMap((command) => {
    const words = command.split("test/installation/main.ts")[1]?.match(/"[^"]+"|\S+/g);
    return words ? waysNamed(words.map((word) => word.replaceAll('"', ""))) : [];
  });
  expect(ways).toHaveLength(waysNamed([]).length);
  expect(new Set(ways)).toEqual(new Set(waysNamed([])));
});

test("every entry in the lists of the tiers matches a test file", () => {
  const listed = [...endToEndCore, ...slowFiles, ...rotatedFiles];
  expect(listed.filter((file) => !allFiles.includes(file))).toEqual([]);
});

test("the fast tier needs no service and no extra program", () => {
  const needsMore = (helper: string): boolean => /\/(services|needs|tmux)\.ts$/.test(helper);
  expect(filesOf("test").filter((file) => helpersOf(file).some(needsMore))).toEqual([]);
  expect(helpersOf("test/e2e/s3.test.ts").some(needsMore)).toBe(true);
});

test("the full tier adds seeds and chaos tests", () => {
  expect(commandsOf("test").join("\n")).toContain("test/sim/main.ts --tier fast");
  for (const part of ["sim/main.ts --tier full", "chaos/"]) {
    expect(commandsOf("test:full").join("\n")).toContain(`test/${part}`);
  }
});

test.each([1, 9, 10, 18, 1000])("the tiers and the rotation divide %i seeds", (count) => {
  const seeds = (tier?: "fast" | "full" | "rotation"): number[] => {
    const range = seedRange(tier, { first: 500, count });
    return Array.from({ length: range.count }, (_, at) => range.first + at);
  };
  expect(seeds()).toHaveLength(count);
  expect(seeds("fast")[0]).toBe(500);
  expect([...seeds("fast"), ...seeds("full")]).toEqual(seeds().slice(0, Math.ceil(count / 3)));
  expect([...seeds("fast"), ...seeds("full"), ...seeds("rotation")]).toEqual(seeds());
  expect(rotated).toContain("node test/sim/main.ts --tier rotation");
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
