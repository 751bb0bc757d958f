/** As much of a shell as lockd's output needs: variables, `eval` and `$$`. */
import type { Output, RunCommand, Variables } from "./machine.ts";
import { type ShellProcess, startProcess } from "./processes.ts";
import type { CommandLine } from "./script.ts";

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
