/**
 * `npm run test:cloud -- [aws] [azure] [disk] [postgres] [-t PATTERN]`: the suites of
 * `conformance/shared` on the stores that `.env.aws` and the like name.
 * See docs/internals/testing.md.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { orUndefined } from "../../src/api/or-undefined.ts";
import { storeLabel } from "../../src/storage/store-url.ts";
import { readTargets, type Target } from "./targets.ts";
import { TestArea } from "./test-area.ts";

const root = path.join(import.meta.dirname, "../..");
const usage = "usage: npm run test:cloud -- [aws] [azure] [disk] [postgres] [-t PATTERN]";
const interrupted = new AbortController();
let secrets: readonly string[] = [];

/** All output goes through here, also that of the suites. */
function print(line: string, stream: NodeJS.WriteStream = process.stdout): void {
  stream.write(`${secrets.reduce((text, secret) => text.replaceAll(secret, "***"), line)}\n`);
}

function printError(error: unknown): void {
  print(`test:cloud: ${error instanceof Error ? error.message : error}`, process.stderr);
}

/** True if they passed. No process of theirs is left afterwards. */
async function runSuites(url: string, pattern: string | undefined): Promise<boolean> {
  const words = ["run", "--config", path.join(import.meta.dirname, "vitest.config.ts")];
  const filter = pattern === undefined ? [] : [`--testNamePattern=${pattern}`];
  const vitest = path.join(root, "node_modules/.bin/vitest");
  // In a process group of its own, so that one signal ends the servers that the tests started.
  const child = spawn(process.execPath, [vitest, ...words, ...filter], {
    cwd: root,
    // Colour codes could split a secret, which would then not be masked.
    env: { ...process.env, NO_COLOR: "1", TEST_CLOUD_STORE: url },
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
  });
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on("line", print);
  const killGroup = (): void => void orUndefined(() => process.kill(-Number(child.pid), "SIGKILL"));
  interrupted.signal.addEventListener("abort", killGroup);
  child.on("exit", killGroup);
  const [code] = await once(child, "close");
  interrupted.signal.removeEventListener("abort", killGroup);
  return code === 0;
}

/** True if the suites passed and nothing is left. */
async function test(target: Target, area: TestArea, pattern?: string): Promise<boolean> {
  const label = storeLabel(area.store.url);
  let hasPassed = false;
  try {
    const remark = await area.create(interrupted.signal);
    if (remark !== undefined) print(`note: ${remark}`);
    if (!interrupted.signal.aborted) hasPassed = await runSuites(area.store.url, pattern);
  } catch (error) {
    if (!interrupted.signal.aborted) printError(`${target.file}: ${(error as Error).message}`);
  }
  if (!area.isUsed) return hasPassed;
  try {
    print(`deleting ${label}`);
    await area.delete();
    return hasPassed;
  } catch (error) {
    printError(`delete ${label} yourself, since this failed: ${(error as Error).message}`);
    return false;
  }
}

/** The vendors' SDKs read `process.env` and the home directory by themselves. */
async function inEnvironment<T>(env: Target["env"], run: () => Promise<T>): Promise<T> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-cloud-"));
  const replace = (variables: NodeJS.ProcessEnv): void => {
    for (const name of Object.keys(process.env)) delete process.env[name];
    Object.assign(process.env, variables);
  };
  const before = { ...process.env };
  replace({ HOME: directory, ...env, TMPDIR: directory });
  try {
    return await run();
  } finally {
    replace(before);
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Further signals change nothing: npm passes Ctrl-C on, so it arrives twice. */
function watchSignals(): void {
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const) {
    process.on(name, () => interrupted.abort(name));
  }
  for (const stream of [process.stdout, process.stderr]) {
    stream.on("error", () => interrupted.abort("SIGPIPE"));
  }
}

async function main(): Promise<number> {
  if (process.env.CI) throw new Error("CI is set, and only a person may run tests on an account");
  const options = { t: { type: "string", short: "t" } } as const;
  const given = orUndefined(() => parseArgs({ options, allowPositionals: true }));
  if (given === undefined) throw new Error(usage);
  const targets = readTargets(process.cwd(), given.positionals, process.env);
  secrets = targets.flatMap((target) => target.secrets);
  const runs = targets.map((target) => {
    const { file, credentials } = target;
    const name = credentials === "" ? file : `${file} with ${credentials}`;
    return { target, name, area: new TestArea(target) };
  });
  print("The tests write only below these new prefixes, and delete them afterwards:");
  for (const { name, area } of runs) print(`  ${storeLabel(area.store.url)} (${name})`);
  watchSignals();
  const results: string[] = [];
  for (const { target, name, area } of runs) {
    print(`\ntesting ${name}`);
    const hasPassed = await inEnvironment(target.env, () => test(target, area, given.values.t));
    const { aborted, reason } = interrupted.signal;
    if (aborted) return 128 + constants.signals[reason as NodeJS.Signals];
    results.push(`${hasPassed ? "passed" : "FAILED"}: ${name}`);
  }
  print(`\n${results.join("\n")}`);
  return results.every((result) => result.startsWith("passed")) ? 0 : 1;
}

process.exitCode = await main().catch((error: unknown) => {
  printError(error);
  return 2;
});
