/**
 * Runs the TLS tests and the end-to-end core on the current release of each supported Node.js:
 * `npm run node-versions`, or `npm run node-versions -- 26` for one. Needs `npm run build` before.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { matches, nodeMajors, onEveryNode, testFiles } from "../tiers.ts";
import { installedNode } from "./installed-node.ts";
import { type NodeStart, versionFaults } from "./version-faults.ts";

const root = path.join(import.meta.dirname, "../..");

function recordedStarts(file: string): NodeStart[] {
  const lines = existsSync(file) ? readFileSync(file, "utf8").trimEnd().split("\n") : [];
  return lines.map((line) => JSON.parse(line) as NodeStart);
}

/** True if the tests pass, and every process that they started ran on that version. */
function passesOn(major: string): boolean {
  const node = installedNode(major);
  const version = execFileSync(node, ["--version"], { encoding: "utf8" }).trim();
  if (!version.startsWith(`v${major}.`)) throw new Error(`${node} is Node.js ${version}`);
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-node-"));
  const record = path.join(directory, "starts");
  const recorder = path.join(import.meta.dirname, "record-start.cjs");
  const env = {
    ...process.env,
    PATH: `${path.dirname(node)}${path.delimiter}${process.env.PATH}`,
    NODE_OPTIONS: `--require ${JSON.stringify(recorder)} ${process.env.NODE_OPTIONS ?? ""}`,
    TEST_NODE_STARTS: record,
  };
  const files = testFiles().filter((file) => matches(file, onEveryNode));
  const words = ["node_modules/.bin/vitest", "run", ...files];
  const { status } = spawnSync(node, words, { cwd: root, env, stdio: "inherit" });
  const starts = recordedStarts(record);
  rmSync(directory, { recursive: true });
  const faults = [...(status === 0 ? [] : ["tests failed"]), ...versionFaults(starts, version)];
  const outcome = faults.length === 0 ? "passed" : `FAILED: ${faults.join("; ")}`;
  console.log(`Node.js ${version}: ${files.length} files, ${starts.length} processes, ${outcome}`);
  return faults.length === 0;
}

const chosen = process.argv.slice(2);
const results = (chosen.length > 0 ? chosen : nodeMajors).map(passesOn);
process.exitCode = results.includes(false) ? 1 : 0;
