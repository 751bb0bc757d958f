/** Which home a command uses, and what it says when that may be another than the user thinks. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { loadConfig } from "../../../src/cli/connection/config-file.ts";
import {
  expandHome,
  expandStoreUrl,
  homeDirectory,
  homeStoreWarning,
  passwdHome,
} from "../../../src/platform/files/home-directory.ts";
import { expandPath } from "../../../src/security/bundle-file.ts";

const top = mkdtempSync(path.join(tmpdir(), "lockd-home-"));
afterAll(() => rmSync(top, { recursive: true, force: true }));

test.skipIf(passwdHome() === undefined || existsSync("/.lockd")).each(["", "here", "/"])(
  "HOME=%s is the home of the passwd entry, for bundles too",
  (HOME) => {
    expect(homeDirectory({ HOME })).toBe(passwdHome());
    expect(expandPath("~/a.pem", { HOME })).toBe(`${passwdHome()}/a.pem`);
  },
);

test("$HOME is expanded like ~, and other words are refused", () => {
  const env = { HOME: "/h #1" };
  expect(expandHome("$HOME/x", env)).toBe("/h #1/x");
  expect(expandStoreUrl("disk://$HOME/x?shared=0", env)).toBe("disk:///h%20%231/x?shared=0");
  expect(() => expandHome("~bob/x", env)).toThrow("no shell has expanded ~bob");
  expect(() => expandHome("$STATE/x", env)).toThrow("no shell has expanded $STATE");
});

test("an existing store stays in use", () => {
  expect(path.resolve(expandHome(`~${top}`, { HOME: "/" }))).toBe(top);
  expect(expandPath(`~${top}`, { HOME: "/" })).toBe(top);
  expect(expandStoreUrl(`disk://~${top}?shared=0`, { HOME: "/" })).toBe(`disk:///${top}?shared=0`);
  mkdirSync(path.join(top, "$HOME"));
  const before = process.cwd();
  process.chdir(top);
  onTestFinished(() => process.chdir(before));
  expect(expandHome("$HOME/.lockd", { HOME: "/h" })).toBe("$HOME/.lockd");
});

test("a config file that links to nothing is not passed over", async () => {
  symlinkSync("unmounted/config.yaml", path.join(top, "config.yaml"));
  await expect(loadConfig(undefined, { LOCKD_CONFIG_DIR: top })).rejects.toThrow("cannot be read");
});

test("a second store under sudo, or in a missing home, is named", () => {
  const own = path.join(top, "root");
  const alice = path.join(top, "alice");
  expect(homeStoreWarning({ HOME: own })).toContain("does not exist");
  mkdirSync(own);
  const sudo = { HOME: own, SUDO_UID: "1000", SUDO_USER: "alice", SUDO_HOME: alice };
  expect(homeStoreWarning({ HOME: own })).toBeUndefined();
  expect(homeStoreWarning(sudo)).toContain("do not exclude those of alice");
  mkdirSync(path.join(own, ".lockd", "store"), { recursive: true });
  expect(homeStoreWarning(sudo)).toBeUndefined();
  mkdirSync(path.join(alice, ".lockd", "store"), { recursive: true });
  expect(homeStoreWarning(sudo)).toContain("do not exclude those of alice");
  expect(homeStoreWarning({ ...sudo, HOME: alice })).toBeUndefined();
});
