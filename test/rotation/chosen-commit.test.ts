import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { chosenCommit } from "./chosen-commit.ts";

function newRepository() {
  const top = mkdtempSync(path.join(tmpdir(), "lockd-rotation-"));
  onTestFinished(() => rmSync(top, { recursive: true }));
  const root = path.join(top, "original");
  mkdirSync(root);
  const env = { PATH: process.env.PATH, HOME: top };
  const git = (...words: string[]): string =>
    `${execFileSync("git", words, { cwd: root, env, stdio: "pipe" })}`.trim();
  git("init");
  git("config", "user.name", "Ada");
  git("config", "user.email", "ada@example.com");
  const commit = (file: string, text: string): string => {
    writeFileSync(path.join(root, file), text);
    git("add", file);
    git("commit", "-m", text);
    return git("rev-parse", "HEAD");
  };
  const shallowClone = (depth: number): string => {
    const clone = mkdtempSync(path.join(top, "clone-"));
    git("clone", `--depth=${depth}`, `file://${root}`, clone);
    return clone;
  };
  return { root, commit, shallowClone };
}

test("the last commit that changed the changelog chooses, and no later one", () => {
  const { root, commit, shallowClone } = newRepository();
  const first = commit("CHANGELOG.md", "one");
  expect(chosenCommit(root)).toBe(first);
  const second = commit("CHANGELOG.md", "two");
  commit("code.ts", "a fix");
  expect([chosenCommit(root), chosenCommit(shallowClone(3))]).toEqual([second, second]);
});

test("without that commit, or without git, the text of the changelog chooses", () => {
  const { root, commit, shallowClone } = newRepository();
  commit("CHANGELOG.md", "one");
  commit("code.ts", "a fix");
  const before = chosenCommit(shallowClone(1));
  expect(before).toMatch(/^[0-9a-f]{40}$/);
  commit("code.ts", "another fix");
  const clone = shallowClone(1);
  expect(chosenCommit(clone)).toBe(before);
  commit("CHANGELOG.md", "two");
  const after = chosenCommit(shallowClone(1));
  expect(after).not.toBe(before);

  rmSync(path.join(clone, ".git"), { recursive: true });
  expect(chosenCommit(clone)).toBe(before);
  vi.stubEnv("PATH", clone);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(chosenCommit(root)).toBe(after);
});
