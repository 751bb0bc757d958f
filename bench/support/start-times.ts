/** Times whole commands of a built lockd, interleaved with `node -e 0`. */
import { spawnSync } from "node:child_process";
import { cpuMicrosOf, lockdProgram, scratchDirectory, startLockd } from "./children.ts";
import { commit, stateText } from "./cycles.ts";
import { HttpConnection } from "./http-connection.ts";
import { median } from "./median.ts";

/** They make the store and fill the caches. */
const warmUpRuns = 3;
const runsARound = 9;

export interface StartOptions {
  /** The start scripts to time, by the prefix of their commands' names. */
  readonly programs?: Readonly<Record<string, string>>;
  readonly clock?: "wall" | "cpu";
}

/** For each round, the milliseconds of each command; lockd starts as from a shell. */
export async function startTimes(
  rounds: number,
  { programs = { "": lockdProgram }, clock = "wall" }: StartOptions = {},
): Promise<Record<string, number>[]> {
  const env = { ...process.env, LOCKD_CONFIG_DIR: scratchDirectory() };
  const server = await startLockd("mem://");
  const connection = new HttpConnection(server.url);
  await commit(connection, "k", stateText);
  connection.close();
  const commands: [name: string, words: readonly string[]][] = [
    ["node", [process.execPath, "-e", "0"]],
  ];
  for (const [prefix, program] of Object.entries(programs)) {
    commands.push(
      [`${prefix}help`, [program, "--help"]],
      [`${prefix}get`, [program, "get", "k", "--public", "-q", "-s", server.url]],
      [`${prefix}acquire`, [program, "acquire"]],
    );
  }
  const now = () =>
    clock === "wall" ? performance.now() : cpuMicrosOf(process.pid).children / 1000;
  // CPU time comes in steps of 10 ms, which only a mean evens out.
  const typical = clock === "wall" ? median : mean;
  const timed = ([program = "", ...words]: readonly string[]): number => {
    const from = now();
    const { status } = spawnSync(program, words, { env, stdio: "ignore" });
    if (status !== 0) throw new Error(`${program} ${words.join(" ")} ended with ${status}`);
    return now() - from;
  };
  const round = (length: number): Record<string, number> => {
    const runs = Array.from({ length }, () => commands.map(([, words]) => timed(words)));
    return Object.fromEntries(
      commands.map(([name], at) => [name, typical(runs.map((run) => run[at] ?? 0))]),
    );
  };
  round(warmUpRuns);
  const times = Array.from({ length: rounds }, () => round(runsARound));
  await server.stop();
  return times;
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
