/** Samples the load of the machine. Files in `/proc` and `/sys` never block, so reads are sync. */
import { readFileSync } from "node:fs";
import { availableParallelism, cpus, freemem, loadavg, totalmem } from "node:os";
import { posix } from "node:path";
import { orUndefined } from "../api/or-undefined.ts";
import type { MachineSample } from "../ports/metrics.ts";

interface Ticks {
  readonly idle: number;
  readonly all: number;
}

/** Weight of a new sample in the moving average that is the baseline load. */
const baselineWeight = 0.05;

const windowMinutes = ["1", "5", "15"] as const;

/** The two versions of control groups: how a process finds its group, and the files in it. */
const cgroupVersions = [
  {
    membership: /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m,
    mount: "/sys/fs/cgroup/memory",
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    caches: ["total_active_file", "total_inactive_file"],
  },
  {
    membership: /^0::(.*)$/m,
    mount: "/sys/fs/cgroup",
    limit: "memory.max",
    usage: "memory.current",
    caches: ["active_file", "inactive_file", "slab_reclaimable"],
  },
] as const;

type Cgroup = (typeof cgroupVersions)[number] & { readonly directory: string };

export class MachineLoadSampler {
  readonly #root: string;
  readonly #cgroup: Cgroup | undefined;
  readonly #baselines = new Map<string, number>();
  readonly #baselineMin = Math.max(0.25, 0.05 * availableParallelism());
  #ticks: Ticks;

  /** `root` is the directory that holds `proc` and `sys`. */
  constructor(root = "") {
    this.#root = root;
    this.#cgroup = this.#tightestCgroup();
    this.#ticks = this.#readTicks();
  }

  /** Never throws: where there is no `/proc`, Node's own figures stand in. */
  sample(): MachineSample {
    const before = this.#ticks;
    this.#ticks = this.#readTicks();
    const all = this.#ticks.all - before.all;
    const loads = loadavg();
    const info = this.#read("/proc/meminfo");
    const swapKib = sumOf(info, ["SwapTotal"]);
    const swapFreeKib = sumOf(info, ["SwapFree"]);
    return {
      ...(this.#cgroupMemory() ?? machineMemory(info)),
      rssBytes: orUndefined(process.memoryUsage.rss) ?? 0,
      swapBytes: (swapKib - swapFreeKib) * 1024,
      swapPercent: percent(swapKib - swapFreeKib, swapKib),
      cpuPercent: percent(all - (this.#ticks.idle - before.idle), all),
      windows: windowMinutes.map((minutes, at) => this.#window(minutes, loads[at] ?? 0)),
    };
  }

  #window(minutes: (typeof windowMinutes)[number], load: number) {
    const known = this.#baselines.get(minutes) ?? (load === 0 ? 0.1 : load);
    const baseline = Math.max(this.#baselineMin, known + baselineWeight * (load - known));
    this.#baselines.set(minutes, baseline);
    return { minutes, load, baseline, multiplier: load / baseline };
  }

  /** On Linux `cpus()` reads several files for each core, which is slow on a large machine. */
  #readTicks(): Ticks {
    const line = /^cpu +(.*)/.exec(this.#read("/proc/stat"))?.[1];
    if (line === undefined) {
      const times = (orUndefined(cpus) ?? []).map((core) => core.times);
      return { idle: sum(times.map(({ idle }) => idle)), all: sum(times.flatMap(Object.values)) };
    }
    // user, nice, system, idle, iowait, irq, softirq, steal; guests are part of user and nice.
    const ticks = line.split(" ", 8).map(Number);
    return { idle: sum(ticks.slice(3, 5)), all: sum(ticks) };
  }

  /**
   * Finds the control group with the lowest memory limit among this process's group and its
   * ancestors. A container may have its own group mounted at the root, where the search ends.
   */
  #tightestCgroup(): Cgroup | undefined {
    const memberships = this.#read("/proc/self/cgroup");
    const version = cgroupVersions.find(({ membership }) => membership.test(memberships));
    if (version === undefined) return undefined;
    let tightest: Cgroup | undefined;
    let lowest = sumOf(this.#read("/proc/meminfo"), ["MemTotal"]) * 1024 || totalmem();
    const own = posix.join("/", version.membership.exec(memberships)?.[1] ?? "");
    for (let path = own; ; path = posix.dirname(path)) {
      const directory = posix.join(version.mount, path);
      const limit = Number(this.#read(`${directory}/${version.limit}`));
      if (limit > 0 && limit < lowest) {
        tightest = { ...version, directory };
        lowest = limit;
      }
      if (path === "/") return tightest;
    }
  }

  /**
   * The group's memory use without the page cache, which a disk store fills and the kernel can
   * reclaim.
   */
  #cgroupMemory() {
    if (this.#cgroup === undefined) return undefined;
    const { directory, limit, usage, caches } = this.#cgroup;
    const limitBytes = Number(this.#read(`${directory}/${limit}`));
    if (!(limitBytes > 0)) return undefined;
    const cachedBytes = sumOf(this.#read(`${directory}/memory.stat`), caches);
    const usedBytes = Number(this.#read(`${directory}/${usage}`)) - cachedBytes;
    return { memoryPercent: percent(usedBytes, limitBytes), includesReclaimable: true };
  }

  #read(path: string): string {
    return orUndefined(() => readFileSync(this.#root + path, "utf8")) ?? "";
  }
}

function machineMemory(info: string) {
  const total = sumOf(info, ["MemTotal"]);
  if (total === 0) {
    const memoryPercent = percent(totalmem() - freemem(), totalmem());
    return { memoryPercent, includesReclaimable: false };
  }
  const available = info.includes("MemAvailable:")
    ? sumOf(info, ["MemAvailable"])
    : sumOf(info, ["MemFree", "Buffers", "Cached", "SReclaimable"]) - sumOf(info, ["Shmem"]);
  return { memoryPercent: percent(total - available, total), includesReclaimable: true };
}

/** Adds up lines such as `Cached:  1024 kB` or `active_file 4096`; a missing one counts as 0. */
function sumOf(text: string, names: readonly string[]): number {
  return sum(
    names.map((name) => Number(new RegExp(`^${name}:? +(\\d+)`, "m").exec(text)?.[1] ?? 0)),
  );
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

/** From 0 to 100, whatever the system reported. */
function percent(part: number, whole: number): number {
  return whole > 0 && part > 0 ? Math.min(100, (100 * part) / whole) : 0;
}
