/** Wall time of whole commands of the built lockd, and of `node -e 0`, in turn. */
import { spawnSync } from "node:child_process";
import { lockdProgram, scratchDirectory, startLockd } from "./children.ts";
import { commit, stateText } from "./cycles.ts";
import { HttpConnection } from "./http-connection.ts";
import { median } from "./median.ts";

/** They make the store and fill the caches. */
const warmUpRuns = 3;
const runsARound = 9;

/** For each round, the median milliseconds of each command; lockd starts as from a shell. */
export async function startTimes(rounds: number): Promise<Record<string, number>[]> {
  const env = { ...process.env, LOCKD_CONFIG_DIR: scratchDirectory() };
  const server = await startLockd("mem://");
  const connection = new HttpConnection(server.url);
  await commit(connection, "k", stateText);
  connection.close();
  const commands = Object.entries({
    node: [process.execPath, "-e", "0"],
    help: [lockdProgram, "--help"],
    get: [lockdProgram, "get", "k", "--public", "-q", "-s", server.url],
    acquire: [lockdProgram, "acquire"],
  });
  const timed = ([program = "", ...words]: readonly string[]): number => {
    const from = performance.now();
    const { status } = spawnSync(program, words, { env, stdio: "ignore" });
    if (status !== 0) throw new Error(`${program} ${words.join(" ")} ended with ${status}`);
    return performance.now() - from;
  };
  const round = (length: number): Record<string, number> => {
    const runs = Array.from({ length }, () => commands.map(([, words]) => timed(words)));
    return Object.fromEntries(
      commands.map(([name], at) => [name, median(runs.map((run) => run[at] ?? 0))]),
    );
  };
  round(warmUpRuns);
  const times = Array.from({ length: rounds }, () => round(runsARound));
  await server.stop();
  return times;
}
