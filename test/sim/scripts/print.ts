/** Prints a script as a user would write it, with exit codes and stderr as comments. */
import type { Output } from "./machine.ts";
import type { Run } from "./run.ts";
import {
  allSteps,
  type CommandLine,
  commandLine,
  type Script,
  type Step,
  savedVariables,
  usesSavedLease,
} from "./script.ts";

export function scriptText(script: Script, run: Run): string {
  const isOnStore = script.site !== "islands";
  const lines = [
    isOnStore ? `# on a ${script.site}` : "# a client of the islands eu (its home) and us",
  ];
  if (script.exportsTarget) {
    lines.push(
      isOnStore ? 'export LOCKD_CLIENT_STORE="$store"' : 'export LOCKD_CLIENT_SERVER="$eu"',
    );
  }
  if (script.exportedNamespace)
    lines.push(`export LOCKD_CLIENT_NAMESPACE=${script.exportedNamespace}`);
  lines.push(...script.steps.flatMap((step) => stepLines(step, script, run)));
  return lines.map((line) => `    ${line}`).join("\n");
}

function stepLines(step: Step, script: Script, run: Run): string[] {
  if ("steps" in step) {
    const body = step.steps.flatMap((inner) => stepLines(inner, script, run));
    const indented = body.map((line) => `  ${line}`);
    if (step.kind === "run") {
      const { words } = commandLine(step.start, script);
      const ended = run.events.find((event) => event.step === step.end);
      return [`lockd run ${words.join(" ")} -- sh -c '`, ...indented, ...withOutput("'", ended)];
    }
    return step.kind === "child" ? ["sh -c '", ...indented, "'"] : ["(", ...indented, ")"];
  }
  if (step.kind === "sleep") return [`sleep ${step.seconds}`];
  if (step.kind === "rival") {
    return [`# another program takes and releases ${step.key.namespace}/${step.key.name}, if free`];
  }
  const event = run.events.find((candidate) => candidate.step === step);
  if (event === undefined) return [];
  const lines = withOutput(commandText(commandLine(step, script)), event);
  if (step.kind !== "acquire" || event.exitCode !== 0) return lines;
  if (allSteps(script.steps).some((other) => usesSavedLease(other) && other.key === step.key)) {
    const saved = Object.entries(savedVariables(step.key));
    lines.push(`export ${saved.map(([from, to]) => `${to.slice(1)}=$${from}`).join(" ")}`);
  }
  return lines;
}

function withOutput(
  command: string,
  { exitCode = 0, stderr = "" }: Partial<Output> = {},
): string[] {
  const exit = exitCode === 0 ? "" : `   # exit code ${exitCode}`;
  const notes = stderr.split("\n").filter((line) => line !== "");
  return [command + exit, ...notes.map((line) => `  # ${line}`)];
}

function commandText({ id, words, assignments = {}, isEvaluated }: CommandLine): string {
  const prefix = Object.entries(assignments).map(([name, value]) => `${name}=${value}`);
  const quoted = words.map((word) => (word.startsWith("$") ? `"${word}"` : word));
  const text = [...prefix, "lockd", ...id.split(":"), ...quoted].join(" ");
  return isEvaluated ? `eval "$(${text})"` : text;
}
