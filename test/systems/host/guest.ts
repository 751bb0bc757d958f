/** One part's machine. Its spare disks and its exchange folder last from one boot to the next. */
import {
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Disks } from "./disks.ts";
import { lastLines, startTied } from "./tied.ts";

/** The guest has them below /dev. One for each store of the power cuts. */
const spareDisks = ["ubdc", "ubdd", "ubde", "ubdf", "ubdg", "ubdh"];
const spareDiskBytes = 2 ** 30;
const pollMs = 200;

export class Guest implements Disposable {
  readonly disks: Disks;
  /** The guest's /exchange. Writes to it bypass the guest's cache, so they survive a power cut. */
  readonly exchange: string;
  readonly #name: string;
  readonly #directory: string;

  constructor(disks: Disks, name: string) {
    this.disks = disks;
    this.#name = name;
    this.#directory = path.join(disks.scratch, name);
    this.exchange = path.join(this.#directory, "exchange");
    mkdirSync(this.exchange, { recursive: true });
    for (const disk of spareDisks) {
      writeFileSync(path.join(this.#directory, disk), "");
      truncateSync(path.join(this.#directory, disk), spareDiskBytes);
    }
  }

  /** Boots, and runs a program of `guest/` with its arguments, which must exit with 0. */
  run(program: string): Promise<void> {
    return this.#boot(program, "exit code 0");
  }

  /** The same for a program that asks for a power cut, and works on until that comes. */
  runUntilCut(program: string): Promise<void> {
    return this.#boot(program, "power cut");
  }

  /** Returns where they are. They stay until this part fails again. */
  keepLogs(): string {
    const kept = path.join(this.disks.folder, `failed-${this.#name}`);
    rmSync(kept, { recursive: true, force: true });
    rmSync(path.join(this.exchange, "images"), { recursive: true, force: true });
    renameSync(this.exchange, kept);
    return kept;
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true });
  }

  async #boot(program: string, expected: string): Promise<void> {
    const file = (name: string): string => path.join(this.exchange, name);
    writeFileSync(file("program"), `${program}\n`);
    for (const name of ["output", "outcome"]) writeFileSync(file(name), "");
    for (const name of ["root.cow", "checkout.cow", "exchange/summary"]) {
      rmSync(path.join(this.#directory, name), { force: true });
    }
    const kernel = startTied(this.#command(), this.#directory);
    const ended = kernel.ended.then(() => true);
    let shownBytes = 0;
    for (let hasEnded = false; !hasEnded;) {
      hasEnded = await Promise.race([ended, sleep(pollMs, false)]);
      if (readFileSync(file("outcome"), "utf8").endsWith("\n")) kernel.kill();
      const output = readFileSync(file("output"));
      process.stdout.write(output.subarray(shownBytes));
      shownBytes = output.length;
    }
    writeFileSync(file("console"), kernel.output());
    if (process.env.TEST_SUMMARY && existsSync(file("summary"))) {
      writeFileSync(process.env.TEST_SUMMARY, readFileSync(file("summary")), { flag: "a" });
    }
    const outcome = readFileSync(file("outcome"), "utf8").trim();
    if (outcome === "") throw new Error(`the guest ended before ${program}:\n${lastLines(kernel)}`);
    if (outcome !== expected) throw new Error(`${program} ended with ${outcome}`);
  }

  #command(): string[] {
    const system = path.relative(this.#directory, this.disks.system);
    // The guest's memory is a file in TMPDIR, and the host's /dev/shm may be too small for it.
    const script = 'mount -t tmpfs -o size=4G none /dev/shm && TMPDIR=/dev/shm exec "$@"';
    return [
      "sh",
      "-c",
      script,
      "sh",
      // Each system call of the guest switches between two processes, which is faster on one core.
      "taskset",
      "--cpu-list",
      currentCore(),
      "env",
      "LD_PRELOAD=../pad-registers.so",
      `${system}/linux`,
      "mem=3G",
      `ubda=root.cow,${system}/root.img`,
      "ubdb=checkout.cow,../checkout.img",
      ...spareDisks.map((disk) => `${disk}=${disk}`),
      "hostfs=exchange",
      "uml_dir=/dev/shm",
      "con=null",
      "con0=null,fd:1",
      "ssl=null",
      "root=/dev/ubda",
      "rw",
      "quiet",
      "systemd.unit=tests.service",
    ];
  }
}

/** The core that the scheduler has chosen for this process: field 39 of proc_pid_stat(5). */
function currentCore(): string {
  return readFileSync("/proc/self/stat", "utf8").split(") ").at(-1)?.split(" ")[36] ?? "0";
}
