/** When the search for a command's processes waits for one that shows no mark, and how long. */
import { readFileSync } from "node:fs";
import { afterEach, expect, test, vi } from "vitest";
import { sleepSync } from "../../../src/platform/sleep-sync.ts";
import { processesOf, runLeasesVariable } from "../../../src/runner/process/process-tree.ts";

vi.mock("node:fs", () => ({
  existsSync: () => true,
  readdirSync: () => ["7000001", "7000002"],
  readFileSync: vi.fn(),
}));
vi.mock("../../../src/platform/sleep-sync.ts", () => ({ sleepSync: vi.fn() }));

afterEach(() => void vi.restoreAllMocks());

const command = 7_000_000;
const plain = { parent: 1, memoryBytes: 4096, codeStart: 4096, environment: "" };
const inExec = { ...plain, codeStart: 0 };
const marked = { ...plain, environment: `${runLeasesVariable}=lease\0` };

function statOf({ parent, memoryBytes, codeStart, environment }: typeof plain): string {
  const set = { 0: "R", 1: parent, 20: memoryBytes, 23: codeStart, 48: environment.length };
  return `1 (sh) ${Object.assign(new Array(50).fill(0), set).join(" ")}`;
}

test.each([
  ["gives up on a process that is stuck in exec", [plain, inExec, plain], 501],
  ["does not wait once it has found a mark", [plain, inExec, marked], 0],
  ["does not wait once it has found a child", [plain, inExec, { ...plain, parent: command }], 0],
  ["does not wait for an empty environment", [plain, plain, plain], 0],
  ["does not wait for a kernel thread", [plain, { ...inExec, memoryBytes: 0 }, plain], 0],
  ["does not wait where no process shows its addresses", [inExec, inExec, inExec], 0],
] as const)("the search %s", (_, processes, expectedMs) => {
  let nowMs = 0;
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  vi.mocked(sleepSync).mockImplementation((ms) => {
    nowMs += ms;
  });
  vi.mocked(readFileSync).mockImplementation((file) => {
    const [pid, name] = String(file).split("/").slice(2);
    // The first one is lockd itself.
    const found = processes[Number(pid) - command] ?? processes[0];
    return name === "stat" ? statOf(found) : Buffer.from(found.environment);
  });
  processesOf({ leaseId: "lease", scope: "tree", pid: command });
  expect(nowMs).toBe(expectedMs);
});
