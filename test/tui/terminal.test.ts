/**
 * The dashboard in a real terminal. Screens are compared verbatim with the snapshots in `screens/`;
 * `UPDATE_SCREENS=1` rewrites them, to be reviewed before they are committed.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { type DemoProgram, demoProgram } from "./support/demo-program.ts";
import { Terminal, type TerminalSize } from "./support/tmux.ts";

const small = { columns: 80, rows: 24 };
const large = { columns: 160, rows: 50 };

let program: DemoProgram;
const open: Terminal[] = [];

beforeAll(async () => {
  program = await demoProgram();
});
beforeEach((context) => needsProgram("tmux", context));
afterEach(() => {
  for (const terminal of open.splice(0)) terminal.close();
});
afterAll(() => program.remove());

function started(scenario: string, size: TerminalSize = small): Terminal {
  // Keeps the window open, so that the screen can be inspected after the dashboard exits.
  const command = `${program.command(scenario)}; echo "ended with $?"; cat`;
  const terminal = new Terminal(command, size);
  open.push(terminal);
  return terminal;
}

const fileOf = (name: string): string => path.join(import.meta.dirname, "screens", `${name}.txt`);
const kept = (name: string): string => readFileSync(fileOf(name), "utf8");

/** Waits for the whole screen: one of its texts may be there before a key has had its effect. */
async function compared(name: string, terminal: Terminal, ...texts: string[]): Promise<void> {
  await terminal.shows(...texts);
  await until(() => !terminal.screen().includes("loading ..."));
  const screen = await terminal.shows(...texts);
  if (process.env.UPDATE_SCREENS === "1") writeFileSync(fileOf(name), screen);
  await until(() => expect(terminal.screen()).toBe(kept(name)));
}

/** The first screen, once all of it is drawn. */
async function overview(terminal: Terminal): Promise<string> {
  const whole = kept("overview-80x24");
  await until(() => expect(terminal.screen()).toBe(whole));
  return whole;
}

describe("in a terminal", () => {
  test.each([
    ["overview", "1", "Stuck"],
    ["keys", "2", "[2 keys]"],
    ["queues", "3", "[3 queues]"],
    ["transactions", "4", "[4 t"],
    ["cluster", "5", "[5 cluster]"],
    ["events", "6", "11:59:20"],
  ])("%s, at 80x24 and at 160x50", async (name, key, text) => {
    for (const size of [small, large]) {
      const terminal = started("ordinary", size);
      await terminal.shows("worker-5");
      terminal.press(key);
      await compared(`${name}-${size.columns}x${size.rows}`, terminal, text);
    }
  });

  test("several servers side by side, one of them lost", async () => {
    const terminal = started("several", large);
    await terminal.shows("not reachable");
    await compared("several-160x50", terminal, "100k");
    terminal.resize(small);
    await compared("several-80x24", terminal, "tab next");
  });

  test("help, a detail with hostile text, and a confirmation prompt", async () => {
    const terminal = started("writable");
    await terminal.shows("worker-5");
    terminal.press("?");
    await compared("help-80x24", terminal, "keys and commands");
    terminal.press("Escape", "2", "Down", "Enter");
    await compared("detail-80x24", terminal, "committed state");
    terminal.press("Escape", "R");
    await compared("confirm-80x24", terminal, "type yes");
    terminal.type("yes");
    terminal.press("Enter");
    await terminal.shows("release done");
  });

  test("the selected row is one bar in reverse video, without any other style", async () => {
    const terminal = started("ordinary");
    await terminal.shows("worker-5");
    terminal.press("2");
    await terminal.shows("[2 keys]");
    const [, before = "", row] = /(.*)▸(.*20s)/.exec(terminal.colouredScreen()) ?? [];
    expect(before).toMatch(/[[;]7m/);
    expect(row).not.toContain("\u001b");
  });

  test("a filter while it is typed", async () => {
    const terminal = started("ordinary");
    await terminal.shows("worker-5");
    terminal.press("2", "/");
    terminal.type("order-00000");
    await compared("filter-80x24", terminal, "/order-00000▏");
  });

  test("a part that failed to load is shown beside the others", async () => {
    const terminal = started("degraded");
    await terminal.shows("worker-5");
    terminal.press("3");
    await compared("degraded-80x24", terminal, "[3 queues]", "store_unavailable");
  });

  test("an unreachable server is shown with the age of its data", async () => {
    const terminal = started("lost");
    await compared("lost-80x24", terminal, "not reachable");
  });

  test("100,000 keys: scrolling past the end of a page loads the next", async () => {
    const terminal = started("large");
    await terminal.shows("100k more");
    terminal.press("2", "j".repeat(199));
    await terminal.shows("200 of 100,000");
    terminal.press("j");
    await terminal.shows("201 of 100,000");
    terminal.press("k");
    await terminal.shows("200 of 100,000");
  });

  test("a window that changes its size, down to too small and back", async () => {
    const terminal = started("ordinary");
    const before = await overview(terminal);
    terminal.resize({ columns: 40, rows: 9 });
    await terminal.shows("lockd needs 40x10, this is 40x9");
    terminal.resize({ columns: 40, rows: 10 });
    await terminal.shows("[1");
    terminal.resize(large);
    await terminal.shows("KEY (* staged)");
    terminal.resize(small);
    await until(() => expect(terminal.screen()).toBe(before));
  });

  test("shrinking column by column ends with the same screen as starting small", async () => {
    const terminal = started("ordinary", { columns: 82, rows: 24 });
    await terminal.shows("worker-5");
    terminal.resize({ columns: 81, rows: 24 });
    await terminal.shows("worker-5");
    terminal.resize(small);
    await until(() => expect(terminal.screen()).toBe(kept("overview-80x24")));
  });

  test("Ctrl-L and resuming after a stop both clear foreign output", async () => {
    const terminal = started("ordinary");
    const before = await overview(terminal);
    const foreign = "\r\nreboot in five minutes\r\n";
    writeFileSync(terminal.flag("pane_tty"), foreign);
    await terminal.shows("reboot in");
    terminal.press("C-l");
    await until(() => expect(terminal.screen()).toBe(before));
    process.kill(terminal.programPid, "SIGSTOP");
    writeFileSync(terminal.flag("pane_tty"), foreign);
    await terminal.shows("reboot in");
    process.kill(terminal.programPid, "SIGCONT");
    await until(() => expect(terminal.screen()).toBe(before));
  });

  test.each([
    ["gives the shell its screen back until fg", "ordinary"],
    ["also works before the redraw after fg has ended", "unflushed"],
  ])("Ctrl-Z %s", async (_title, scenario) => {
    const terminal = new Terminal("bash --norc --noprofile -i", small);
    open.push(terminal);
    terminal.type(program.command(scenario));
    terminal.press("Enter");
    const before = await overview(terminal);
    for (const round of ["first", "second"]) {
      terminal.press("C-z");
      await terminal.shows("Stopped");
      expect(terminal.flag("alternate_on")).toBe("0");
      expect(terminal.flag("cursor_flag")).toBe("1");
      terminal.type(`echo ${round} | tr a-z A-Z`);
      terminal.press("Enter");
      await terminal.shows(round.toUpperCase());
      terminal.type("fg");
      terminal.press("Enter");
      await until(() => expect(terminal.screen()).toBe(before));
    }
    terminal.press("q");
    await terminal.shows("SECOND");
  });

  test("after Ctrl-Z, a resize and fg, it fits the new window", async () => {
    const terminal = new Terminal("bash --norc --noprofile -i", large);
    open.push(terminal);
    terminal.type(program.command("ordinary"));
    terminal.press("Enter");
    await terminal.shows("worker-5");
    terminal.press("C-z");
    await terminal.shows("Stopped");
    terminal.resize(small);
    terminal.type("stty size");
    terminal.press("Enter");
    await terminal.shows("24 80");
    terminal.type("fg");
    terminal.press("Enter");
    await overview(terminal);
  });

  test("NO_COLOR takes every colour away", async () => {
    const terminal = new Terminal(`NO_COLOR=1 ${program.command("ordinary")}`, small);
    open.push(terminal);
    await terminal.shows("worker-5");
    expect(terminal.colouredScreen()).not.toMatch(/\u001b\[[0-9;]*(3[0-8]|4[0-8]|9[0-7])m/);
    const coloured = started("ordinary");
    await coloured.shows("worker-5");
    expect(coloured.colouredScreen()).toMatch(/\u001b\[[0-9;]*(3[0-8]|9[0-7])m/);
  });

  test("screen-reader mode prints sentences, without the alternate screen", async () => {
    const terminal = started("ordinary --spoken", large);
    await terminal.shows("12 keys held.", "Stuck: 4 waiting");
    expect(terminal.flag("alternate_on")).toBe("0");
    terminal.press("2");
    const screen = await terminal.shows("Row 1 of 12.");
    expect(screen).toContain("Selected: Key billing/");
  });
});

describe("the terminal is restored", () => {
  async function restored(terminal: Terminal, code: number): Promise<string> {
    const screen = await terminal.shows(`ended with ${code}`);
    expect(terminal.flag("alternate_on")).toBe("0");
    expect(terminal.flag("cursor_flag")).toBe("1");
    terminal.type("typed and seen");
    // Echo and canonical mode are on again.
    await terminal.shows("typed and seen");
    return screen;
  }

  test("after q and after Ctrl-C", async () => {
    for (const key of ["q", "C-c"]) {
      const terminal = started("ordinary");
      await terminal.shows("worker-5");
      expect(terminal.flag("alternate_on")).toBe("1");
      terminal.press(key);
      const screen = await restored(terminal, 0);
      expect(screen).not.toContain("worker-5");
    }
  });

  test.each([
    ["TERM", 143],
    ["HUP", 129],
    ["INT", 130],
  ])("after SIG%s", async (name, code) => {
    const terminal = started("ordinary");
    await terminal.shows("worker-5");
    process.kill(terminal.programPid, `SIG${name}`);
    await restored(terminal, code);
  });

  test("closing the window ends the dashboard, even if SIGHUP is ignored", async () => {
    const file = path.join(mkdtempSync(path.join(tmpdir(), "lockd-tui-")), "ended");
    const command = `trap "" HUP; ${program.command("ordinary")}; echo $? >${file}`;
    const terminal = new Terminal(command, small);
    await terminal.shows("worker-5");
    terminal.close();
    await until(() => expect(readFileSync(file, "utf8")).toBe("129\n"));
    rmSync(path.dirname(file), { recursive: true });
  });

  test("after a crash, which is reported", async () => {
    const terminal = started("crash");
    const screen = await restored(terminal, 1);
    expect(screen).toContain("made to crash");
  });
});
