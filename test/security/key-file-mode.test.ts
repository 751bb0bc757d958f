import { chmodSync, chownSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "vitest";
import { isOpenToOthers } from "../../src/security/key-file-mode.ts";

test.for([
  { owner: 1000, mode: "600", user: 1000, isOpen: false },
  { owner: 1000, mode: "440", user: 1000, isOpen: true },
  { owner: 1001, mode: "440", user: 1000, isOpen: true },
  { owner: 0, mode: "440", user: 1000, isOpen: false },
  { owner: 0, mode: "640", user: 1000, isOpen: false },
  { owner: 0, mode: "660", user: 1000, isOpen: true },
  { owner: 0, mode: "644", user: 1000, isOpen: true },
  { owner: 0, mode: "440", user: 0, isOpen: true },
])("for user $user, a file of $owner with mode $mode is open: $isOpen", (one, context) => {
  if (process.geteuid?.() !== 0) context.skip("needs root");
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-mode-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = path.join(directory, "server.pem");
  writeFileSync(file, "");
  chownSync(file, one.owner, 1000);
  chmodSync(file, one.mode);
  context.expect(isOpenToOthers(file, one.user)).toBe(one.isOpen);
});
