/** The workflows for GitHub, as far as they can be checked without GitHub. */
import { spawnSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { install, servicesHome } from "../support/services.ts";

const root = path.join(import.meta.dirname, "../..");
const read = (file: string): string => readFileSync(path.join(root, file), "utf8");

test("actionlint accepts the workflows, and refuses a broken one", async () => {
  await install("actionlint");
  const actionlint = path.join(servicesHome, "actionlint/bin/actionlint");
  const options = { cwd: root, encoding: "utf8" } as const;
  const files = globSync(".github/workflows/*.yml", { cwd: root });
  expect(files).toHaveLength(3);
  expect(spawnSync(actionlint, files, options)).toMatchObject({ status: 0, stdout: "" });
  const input = read(".github/workflows/test.yml").replace("needs: pack", "needs: nothing");
  expect(spawnSync(actionlint, ["-"], { ...options, input })).toMatchObject({ status: 1 });
});

test("the workflow runs the README's test command", () => {
  const [, command] = /<!-- test-command -->\n```sh\n(.+)\n/.exec(read("README.md")) ?? [];
  expect(read(".github/workflows/test.yml")).toContain(`- run: ${command}\n`);
});

test("the nightly run gives the rotation another hash each night", () => {
  const [, words] = /- run: \.ci\/run (.+)/.exec(read(".github/workflows/nightly.yml")) ?? [];
  const wordsOn = (day: string): string => {
    const script = `date() { command date -d ${day} "$@"; }; echo ${words}`;
    return spawnSync("bash", ["-c", script], { encoding: "utf8" }).stdout;
  };
  expect(wordsOn("2030-01-01")).toMatch(/^--commit [0-9a-f]{8}\n$/);
  expect(wordsOn("2030-01-02")).not.toBe(wordsOn("2030-01-01"));
  expect(read(".ci/run")).toMatch(/npm run test:rotation -- .* "\$@"$/m);
});

test.each([
  { minute: 50, minutes: 15 },
  { minute: 70, minutes: 12 },
  { minute: 88, minutes: 0 },
])("in minute $minute, CI gives the rotation $minutes minutes", ({ minute, minutes }) => {
  const [lastPart] = /^minutes=.*/ms.exec(read(".ci/run")) ?? [];
  // Once it has been unset, SECONDS is an ordinary variable.
  const before = `unset SECONDS; SECONDS=${60 * minute} TEST_SUMMARY=/dev/null`;
  const script = `${before}\npart() { echo "$*"; }\n${lastPart}`;
  expect(spawnSync("bash", ["-c", script], { encoding: "utf8" }).stdout).toBe(
    `rotation npm run test:rotation -- --minutes ${minutes}\n`,
  );
});

test("a tag gets its packed file without waiting for another job or system", () => {
  const release = read(".github/workflows/release.yml");
  expect(release.match(/runs-on: .*/g)).toEqual(["runs-on: ubuntu-latest"]);
  expect(release).not.toMatch(/needs:|workflow_run|uses: \.\/|download-artifact/);
});
