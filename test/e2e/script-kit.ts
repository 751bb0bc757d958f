/** Runs scripts in a real shell, with short functions for their usual steps. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished } from "vitest";
import { Sandbox } from "./sandbox.ts";

/** `expire KEY` shortens the lease, and waits until somebody else has had the key. */
export const functions = `set -eu
take() { lines=$(lockd acquire --ttl 10m "$@") || return; eval "$lines"; }
begin() { eval "$(lockd txn begin)"; }
put() { lockd update -d 1 "$@" >/dev/null; }
free() { lockd release "$@" >/dev/null; }
expire() { lockd keepalive "$1" --ttl 1s >/dev/null; lockd run "$1" -q -- true; }
show() {
  echo "$1=$(lockd get --public -q "$@") $(lockd status "$@" | grep -o -e FREE -e HELD)"
}
`;

export const enqueue = 'lockd enqueue q x --txn-id "$LOCKD_CLIENT_TXN_ID" >/dev/null';

export async function run(script: string, files: Readonly<Record<string, string>> = {}) {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(path.join(sandbox.directory, name), functions + text);
  }
  const { code, stdout, stderr } = await sandbox.runScript(functions + script);
  expect(code, stderr).toBe(0);
  return { lines: stdout.trim().split("\n"), stderr };
}
