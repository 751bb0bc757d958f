/** Makes a failing script as short and plain as it can be while it still fails. */
import type { Script, Step } from "./script.ts";

export async function shrink(
  script: Script,
  fails: (candidate: Script) => Promise<boolean>,
): Promise<Script> {
  for (const candidate of simplerScripts(script)) {
    if (await fails(candidate)) return await shrink(candidate, fails);
  }
  return script;
}

function* simplerScripts(script: Script): Generator<Script> {
  for (const steps of shorterSteps(script.steps)) yield { ...script, steps };
  for (const steps of plainerSteps(script.steps)) yield { ...script, steps };
  if (script.exportsTarget) yield { ...script, exportsTarget: false };
}

function* shorterSteps(steps: readonly Step[]): Generator<readonly Step[]> {
  for (const length of [4, 2, 1]) {
    for (let at = steps.length - length; at >= 0; at -= length) yield steps.toSpliced(at, length);
  }
  for (const [at, step] of steps.entries()) {
    if (!("steps" in step)) continue;
    yield steps.toSpliced(at, 1, ...step.steps);
    for (const inner of shorterSteps(step.steps)) yield steps.with(at, { ...step, steps: inner });
  }
}

function* plainerSteps(steps: readonly Step[]): Generator<readonly Step[]> {
  for (const [at, step] of steps.entries()) {
    if ("steps" in step) {
      for (const inner of plainerSteps(step.steps)) yield steps.with(at, { ...step, steps: inner });
    }
    if ("naming" in step && step.naming !== "name" && step.naming !== "plain") {
      yield steps.with(at, { ...step, naming: "name" });
    }
    if (step.kind !== "release") continue;
    if (step.printsEnv) yield steps.with(at, { ...step, printsEnv: false });
    if (step.rollback) yield steps.with(at, { ...step, rollback: false });
  }
}
