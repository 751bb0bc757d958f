/** Programs on the host that cannot outlive this process. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";

/** Only ends what hangs, and does so before the rotation would kill the step without a report. */
const minutesMax = 20;

export interface Tied {
  /** Resolves to the exit code when all of its processes are gone. */
  readonly ended: Promise<number | null>;
  output(): string;
  /** Kills all of its processes at once. */
  kill(): void;
}

export function startTied(command: readonly string[], cwd: string): Tied {
  // A group of its own, because the guest's kernel sends signals to its whole group.
  const child = spawn(path.join(import.meta.dirname, "tied.sh"), command, { cwd, detached: true });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => {
      output += text;
    });
  }
  const kill = (): void => void child.stdin.destroy();
  const timer = setTimeout(() => {
    output += `\nkilled after ${minutesMax} minutes`;
    kill();
  }, minutesMax * 60_000);
  const closed = once(child, "close").finally(() => clearTimeout(timer));
  return { ended: closed.then(() => child.exitCode), output: () => output, kill };
}

export function lastLines({ output }: Tied): string {
  return output().split("\n").slice(-40).join("\n");
}

/** Shows the output only if the command fails. */
export async function runTied(command: readonly string[], cwd: string): Promise<void> {
  const tied = startTied(command, cwd);
  const code = await tied.ended;
  if (code !== 0) throw new Error(`${command[0]} exited with ${code}:\n${lastLines(tied)}`);
}
