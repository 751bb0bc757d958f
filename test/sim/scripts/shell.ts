/** As much of a shell as lockd's output needs: variables, `eval` and `$$`. */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import type { Output, RunCommand, Variables } from "./machine.ts";
import { type ShellProcess, startProcess } from "./processes.ts";
import type { CommandLine } from "./script.ts";

/** The real command of a run: it saves its variables in a file, and ends when that is deleted. */
const placeholder = 'env >"$0.new"; mv "$0.new" "$0"; while [ -e "$0" ]; do sleep 0.02; done';

const pollMs = 5;

export class Shell {
  readonly env: Variables;
  readonly #runCommand: RunCommand;
  readonly #process: ShellProcess;

  constructor(runCommand: RunCommand, env: Variables, process = startProcess("child")) {
    this.env = { ...env };
    this.#runCommand = runCommand;
    this.#process = process;
  }

  fork(kind: "child" | "subshell"): Shell {
    return new Shell(this.#runCommand, this.env, startProcess(kind, this.#process));
  }

  /** Runs the real `lockd run`, and meanwhile `script` in a shell with its command's variables. */
  async underRun(
    words: readonly string[],
    script: (shell: Shell) => Promise<void>,
  ): Promise<Output> {
    const file = `${this.env.HOME}/variables`;
    const line = [...words, "--", "/bin/sh", "-c", placeholder, file];
    const ended = this.#runCommand("run", line, this.env, this.#process.id);
    while (!existsSync(file)) {
      const early = await Promise.race([ended, setTimeout(pollMs)]);
      if (early !== undefined) throw new Error(`run has not started: ${early.stderr}`);
    }
    const assignments = readFileSync(file, "utf8").matchAll(/^(\w+)=(.*)$/gm);
    const env = Object.fromEntries([...assignments].map(([, name, value]) => [name, value]));
    const command = startProcess("child", startProcess("child", this.#process));
    await script(new Shell(this.#runCommand, env, command)).finally(() => rmSync(file));
    return await ended;
  }

  /** Undefined if the line uses a variable that is not set; it is then skipped. */
  async run({
    id,
    words,
    assignments = {},
    isEvaluated,
  }: CommandLine): Promise<Output | undefined> {
    const used = [...words, ...Object.values(assignments)];
    if (used.some((word) => this.#expand(word) === "")) return undefined;
    const env = { ...this.env };
    for (const [name, value] of Object.entries(assignments)) env[name] = this.#expand(value);
    const expanded = words.map((word) => this.#expand(word));
    const output = await this.#runCommand(id, expanded, env, this.#process.id);
    if (isEvaluated) this.#evaluate(output.stdout);
    return output;
  }

  /** `(exit N)` only repeats the exit code of the command. */
  #evaluate(text: string): void {
    for (const line of text.split("\n").filter(Boolean)) {
      const [, exported, value = ""] = /^export (\w+)=(.*)$/.exec(line) ?? [];
      const [, unset] = /^unset (\w+)$/.exec(line) ?? [];
      const isExit = /^\(exit \d+\)$/.test(line);
      if (exported !== undefined) this.env[exported] = this.#unquote(value);
      else if (unset !== undefined) delete this.env[unset];
      else if (!isExit) throw new Error(`this shell cannot evaluate: ${line}`);
    }
  }

  #unquote(word: string): string {
    return word.replace(/'[^']*'|"[^"]*"|\\./g, (part) => {
      if (part.startsWith("\\")) return part.slice(1);
      return part.startsWith("'") ? part.slice(1, -1) : this.#expand(part.slice(1, -1));
    });
  }

  #expand(text: string): string {
    return text.replace(/\$(\$|\w+)/g, (_match, name: string) =>
      name === "$" ? `${this.#process.scriptId}` : (this.env[name] ?? ""),
    );
  }
}
