/** `npm run test:rotation`: runs the steps of `steps.ts`, from the one that a commit chooses. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { parseArgs } from "node:util";
import { addToSummary } from "../support/flaky.ts";
import { chosenCommit } from "./chosen-commit.ts";
import { inOrderOf, type Outcome, rotate, type Step, seedOf } from "./rotate.ts";
import { stepsOf } from "./steps.ts";

const root = path.join(import.meta.dirname, "../..");

/** Ends a step that hangs. The longest one takes half of this. */
const stepMinutesMax = 25;

function refuse(message: string): never {
  console.error(`rotation: ${message}`);
  process.exit(2);
}

const { values } = parseArgs({
  options: {
    commit: { type: "string" },
    minutes: { type: "string" },
    list: { type: "boolean", default: false },
  },
});

function minutesOf(text: string | undefined): number {
  if (text === undefined) return Number.POSITIVE_INFINITY;
  return /^\d+$/.test(text) ? Number(text) : refuse("--minutes takes a whole number");
}

async function run({ command }: Step): Promise<Outcome> {
  console.log(`\n+ ${command}`);
  const startedMs = performance.now();
  // The step gets a process group of its own, so that its servers can be ended with it.
  const child = spawn(command, {
    cwd: root,
    shell: true,
    detached: true,
    stdio: ["ignore", "inherit", "inherit"],
  });
  const kill = (signal: NodeJS.Signals) => child.pid && process.kill(-child.pid, signal);
  const interrupt = (signal: NodeJS.Signals): void => {
    kill(signal);
    process.kill(process.pid, signal);
  };
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"];
  for (const signal of signals) process.once(signal, interrupt);
  const timer = setTimeout(() => {
    console.error(`rotation: the step has not ended in ${stepMinutesMax} minutes, and is killed`);
    kill("SIGKILL");
  }, stepMinutesMax * 60_000);
  const [status] = await once(child, "exit");
  clearTimeout(timer);
  for (const signal of signals) process.off(signal, interrupt);
  return { hasPassed: status === 0, tookMinutes: (performance.now() - startedMs) / 60_000 };
}

const minutesMax = minutesOf(values.minutes);
const commit = values.commit ?? chosenCommit(root);
if (!/^[0-9a-f]{7,}$/.test(commit)) refuse("--commit takes a hash of at least seven digits");
const seed = seedOf(commit);
const steps = inOrderOf(seed, stepsOf(seed));
const lineOf = (minutes: number, command: string): string =>
  `${minutes.toFixed(1).padStart(4)} min  ${command}`;

if (values.list) {
  for (const { minutes, command } of steps) console.log(lineOf(minutes, command));
} else {
  const { ran, left } = await rotate(steps, minutesMax, run);
  addToSummary(`rotation of ${commit.slice(0, 8)}: ran ${ran.length} steps, left ${left.length}`);
  for (const { hasPassed, tookMinutes, command } of ran) {
    addToSummary(`  ${hasPassed ? "passed" : "FAILED"} ${lineOf(tookMinutes, command)}`);
  }
  for (const { minutes, command } of left) addToSummary(`  left   ${lineOf(minutes, command)}`);
  process.exitCode = ran.every(({ hasPassed }) => hasPassed) ? 0 : 1;
}
