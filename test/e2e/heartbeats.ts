/** Heartbeats that test commands write, which reveal two holders running at once. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import { until } from "../support/until.ts";
import type { Sandbox } from "./sandbox.ts";

/**
 * `./beat.sh FILE [COUNT]` appends a line every 50 ms, COUNT times or until it is killed. It
 * ignores requests to stop.
 */
export function installHeartbeat(sandbox: Sandbox): void {
  const script = `#!/bin/sh
trap '' TERM
left=\${2:--1}
while [ "$left" != 0 ]; do
  echo "\${LOCKD_QUEUE_FENCING_TOKEN:-$LOCKD_FENCING_TOKEN} $(date +%s%N)" >>"$1"
  left=$((left - 1))
  sleep 0.05
done
`;
  writeFileSync(path.join(sandbox.directory, "beat.sh"), script, { mode: 0o755 });
}

/** Resolves once a command is writing heartbeats to the file. */
export async function waitForHeartbeats(file: string): Promise<void> {
  await until(() => expect(heartbeatsIn(file).length).toBeGreaterThan(2));
}

export interface Heartbeat {
  readonly token: number;
  readonly atMs: number;
}

/** Parses lines of a fencing token and a time in nanoseconds. */
export function heartbeatsIn(file: string): Heartbeat[] {
  if (!existsSync(file)) return [];
  const lines = readFileSync(file, "utf8").trim().split("\n");
  return lines.map((line) => {
    const [token = "", nanos = ""] = line.split(" ");
    return { token: Number(token), atMs: Number(BigInt(nanos) / 1_000_000n) };
  });
}

/** Expects `holders` holders, and no beat of one after a beat of a later one. */
export function expectNoOverlap(beats: readonly Heartbeat[], holders: number): void {
  const byTime = [...beats].sort((a, b) => a.atMs - b.atMs).map(({ token }) => token);
  const inOrder = [...byTime].sort((a, b) => a - b);
  expect(byTime, "beats of an earlier holder after a later one's").toEqual(inOrder);
  expect(new Set(byTime).size).toBe(holders);
}
