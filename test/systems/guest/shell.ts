/** What the guest's programs share: commands, waits, and the report of each check. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { waitFailure } from "../../support/flaky.ts";

// These programs format disks and add users.
assert(
  readFileSync("/proc/cmdline", "utf8").includes("systemd.unit=tests.service"),
  "this program runs only in the guest of: npm run test:systems",
);

/** Only ends what hangs. */
const waitMsMax = 300_000;
/** The guest has one slow core, which polls must leave to the work. */
const pollMs = 250;

/** A script of `sh -e`. One that gets signals must `exec` its program. */
export class Script {
  stdout = "";
  stderr = "";
  readonly #text: string;
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;

  /** `launcher` is a command that runs the shell, such as `nsenter`. */
  constructor(text: string, launcher: readonly string[] = []) {
    const [program = "", ...words] = [...launcher, "sh", "-ec", text];
    this.#text = text;
    this.#child = spawn(program, words, { stdio: ["ignore", "pipe", "pipe"] });
    for (const name of ["stdout", "stderr"] as const) {
      this.#child[name]?.setEncoding("utf8").on("data", (more: string) => {
        this[name] += more;
      });
    }
    this.#closed = once(this.#child, "close");
  }

  /** The exit code or signal; null while it runs. */
  get status(): number | string | null {
    return this.#child.exitCode ?? this.#child.signalCode;
  }

  /** The complete lines of its output. */
  get lines(): string[] {
    return this.stdout.split("\n").slice(0, -1);
  }

  /** Waits for its end with this status, and returns its output. */
  async ends(status: number | string = 0): Promise<string> {
    await this.#closed;
    assert.equal(this.status, status, this.#report());
    return this.stdout.trim();
  }

  /** Waits for something that it does. It must not end before that. */
  until(what: string, condition: () => boolean): Promise<void> {
    return until(what, () => {
      assert.equal(this.status, null, this.#report());
      return condition();
    });
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  #report(): string {
    return `${this.#text}\nended with ${this.status}:\n${this.stdout}${this.stderr}`;
  }
}

export function sh(text: string, launcher?: readonly string[]): Promise<string> {
  return new Script(text, launcher).ends();
}

/** A launcher for an ordinary user. */
export const asTester =
  "setpriv --reuid tester --regid tester --clear-groups env HOME=/home/tester".split(" ");

/** An error of the condition ends the wait. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
): Promise<void> {
  const endMs = performance.now() + waitMsMax;
  while (!(await condition())) {
    if (performance.now() > endMs) throw waitFailure(what);
    await sleep(pollMs);
  }
}

/** A failure ends the program, because each check builds on those before it. */
export async function check<T>(title: string, work: () => Promise<T>): Promise<T> {
  const startMs = performance.now();
  try {
    const result = await work();
    console.log(`  ok      ${title} (${Math.round((performance.now() - startMs) / 1_000)} s)`);
    return result;
  } catch (error) {
    console.log(`  FAILED  ${title}\n`, error);
    process.exit(1);
  }
}
