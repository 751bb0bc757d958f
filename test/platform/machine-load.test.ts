import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { MachineLoadSampler } from "../../src/platform/machine-load.ts";

/** A sampler on a machine whose `/proc` and `/sys` hold these files. */
function machineWith(files: Readonly<Record<string, string>>) {
  const root = mkdtempSync(path.join(tmpdir(), "lockd-machine-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const write = (name: string, text: string): void => {
    mkdirSync(path.dirname(path.join(root, name)), { recursive: true });
    writeFileSync(path.join(root, name), `${text}\n`);
  };
  for (const [name, text] of Object.entries(files)) write(name, text);
  return { sampler: new MachineLoadSampler(root), write };
}

const meminfo = "MemTotal:  1000 kB\nMemFree:  100 kB\nMemAvailable:  600 kB";

test("memory in use leaves out what the kernel can take back; swap is in bytes and percent", () => {
  const swap = "SwapCached: 7 kB\nSwapTotal: 400 kB\nSwapFree: 300 kB";
  expect(machineWith({ "proc/meminfo": `${meminfo}\n${swap}` }).sampler.sample()).toMatchObject({
    memoryPercent: 40,
    includesReclaimable: true,
    swapBytes: 102_400,
    swapPercent: 25,
  });
});

test("an old kernel's available memory is added up from its parts", () => {
  const parts = "MemFree: 100 kB\nBuffers: 50 kB\nSwapCached: 9 kB\nCached: 300 kB";
  const info = `MemTotal: 1000 kB\n${parts}\nShmem: 200 kB\nSReclaimable: 50 kB`;
  expect(machineWith({ "proc/meminfo": info }).sampler.sample().memoryPercent).toBe(70);
});

test("CPU is the share since the last sample in which no core idled or waited for a disk", () => {
  const { sampler, write } = machineWith({ "proc/stat": "cpu  100 0 100 800 0 0 0 0 0 0" });
  write("proc/stat", "cpu  150 0 125 815 10 0 0 0 40 0\ncpu0 1 1 1 1");
  expect([sampler.sample().cpuPercent, sampler.sample().cpuPercent]).toEqual([75, 0]);
});

test("in a control group, memory is a share of the lowest limit above it, without caches", () => {
  const { sampler, write } = machineWith({
    "proc/meminfo": meminfo,
    "proc/self/cgroup": "0::/pods/one/lockd",
    "sys/fs/cgroup/pods/one/lockd/memory.max": "max",
    "sys/fs/cgroup/pods/memory.max": "900000",
    "sys/fs/cgroup/pods/one/memory.max": "1000",
    "sys/fs/cgroup/pods/one/memory.current": "990",
    "sys/fs/cgroup/pods/one/memory.stat": "inactive_file 100\nactive_file 80\nslab_reclaimable 10",
  });
  expect(sampler.sample().memoryPercent).toBe(80);
  write("sys/fs/cgroup/pods/one/memory.max", "max");
  expect(sampler.sample().memoryPercent).toBe(40);
});

test.each([
  ["1000", 70],
  ["9223372036854771712", 40],
])("a container with the older control groups and a limit of %s is at %d %%", (limit, percent) => {
  const { sampler } = machineWith({
    "proc/meminfo": meminfo,
    "proc/self/cgroup": "5:cpu,cpuacct:/\n4:memory:/docker/1234\n0::/",
    "sys/fs/cgroup/memory/memory.limit_in_bytes": limit,
    "sys/fs/cgroup/memory/memory.usage_in_bytes": "900",
    "sys/fs/cgroup/memory/memory.stat": "inactive_file 1\ntotal_inactive_file 200",
  });
  expect(sampler.sample().memoryPercent).toBe(percent);
});

test.each([
  {},
  { "proc/meminfo": "MemTotal: lots", "proc/stat": "cpu  x", "proc/self/cgroup": "0::../.." },
])("with files that are missing or make no sense, Node's own figures stand in: %j", (files) => {
  const sample = machineWith(files).sampler.sample();
  expect(sample).toMatchObject({ includesReclaimable: false, swapBytes: 0, swapPercent: 0 });
  expect(sample.memoryPercent).toBeGreaterThan(0);
  expect(sample.cpuPercent).toBeGreaterThanOrEqual(0);
  expect(sample.rssBytes).toBeGreaterThan(1e6);
  expect(sample.windows[0]?.baseline).toBeGreaterThanOrEqual(0.25);
});
