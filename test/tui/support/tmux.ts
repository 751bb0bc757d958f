/** A real terminal that a test can type into and look at: tmux, with a server of its own. */
import { execFileSync, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../support/until.ts";
import { checkedScreen } from "./checked-screen.ts";

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

export class Terminal {
  readonly #socket = `lockd-${randomUUID()}`;

  /** Runs a shell command line in a window of its own. */
  constructor(command: string, { columns, rows }: TerminalSize) {
    // A person's terminal, wherever the test runs: under CI libraries draw without colours.
    const { CI: _ci, NO_COLOR: _noColor, ...own } = process.env;
    const env = { ...own, LC_ALL: "C.UTF-8", TZ: "UTC" };
    const size = ["-x", String(columns), "-y", String(rows)];
    const start = ["-L", this.#socket, "-f", "/dev/null", "new-session", "-d", ...size, command];
    execFileSync("tmux", start, { env, stdio: "ignore" });
  }

  #tmux(...words: readonly string[]): string {
    return execFileSync("tmux", ["-L", this.#socket, ...words], { encoding: "utf8" });
  }

  /** Names of keys as tmux has them, or characters. */
  press(...keys: readonly string[]): void {
    for (const key of keys) this.#tmux("send-keys", key);
  }

  type(text: string): void {
    this.#tmux("send-keys", "-l", text);
  }

  resize({ columns, rows }: TerminalSize): void {
    this.#tmux("resize-window", "-x", String(columns), "-y", String(rows));
  }

  /** The text on the screen. */
  screen(): string {
    return checkedScreen(this.#tmux("capture-pane", "-p"));
  }

  /** The screen with its style escape sequences. */
  colouredScreen(): string {
    return this.#tmux("capture-pane", "-p", "-e");
  }

  /** A format of tmux, such as `alternate_on` or `cursor_flag`. */
  flag(name: string): string {
    return this.#tmux("display-message", "-p", `#{${name}}`).trim();
  }

  /** The process that the shell of the window is waiting for. */
  get programPid(): number {
    const shell = this.flag("pane_pid");
    return Number(readFileSync(`/proc/${shell}/task/${shell}/children`, "utf8").trim());
  }

  /** The screen, once it shows the texts and has stopped changing. */
  async shows(...texts: readonly string[]): Promise<string> {
    return await until(async () => {
      const before = this.screen();
      await sleep(120);
      const now = this.screen();
      if (texts.every((text) => now.includes(text)) && now === before) return now;
      throw new Error(`"${texts.join()}" does not appear:\n${now}`);
    });
  }

  close(): void {
    spawnSync("tmux", ["-L", this.#socket, "kill-server"], { stdio: "ignore" });
  }
}
