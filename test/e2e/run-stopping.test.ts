/** Which processes `lockd run` stops and which it spares, by what the system shows of them. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import { processTable } from "../../src/runner/process/process-table.ts";
import { sendTo } from "../../src/runner/process/process-tree.ts";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { Terminal } from "../tui/support/tmux.ts";
import { Sandbox } from "./sandbox.ts";
import { withoutProc } from "./without-proc.ts";

const systems = {
  "/proc": "",
  ps: `export NODE_OPTIONS='${withoutProc}' TZ=America/St_Johns COLUMNS=20`,
  "no ps": `export NODE_OPTIONS='${withoutProc}' TEST_PS=refused`,
};

/** Each writes its id to the named file, and ends only at SIGKILL. */
const stubborn = `trap '' HUP INT TERM; echo $$ >$1.new; mv $1.new $1; exec >/dev/null 2>&1`;
const programs = {
  hidden: `${stubborn}; exec sleep 600`,
  visible: `${stubborn}; exec "${process.execPath}" -e '
    for (const name of ["SIGINT", "SIGTERM"]) process.on(name, () => {});
    setTimeout(() => {}, 600_000)' "$2"`,
  await: "until [ -e $1 ]; do sleep 0.05; done",
};

const run = "lockd run k --ttl 12s --term-grace 200ms --linger 0 -- sh job";

interface Scripts {
  readonly job: string;
  readonly caller?: string;
}

/** Runs `caller` at a terminal. */
function start(system: keyof typeof systems, { job, caller = run }: Scripts, context: TestContext) {
  for (const program of ["tmux", "ps", "setsid"]) needsProgram(program, context);
  const sandbox = new Sandbox();
  const file = (name: string): string => path.join(sandbox.directory, name);
  const scripts = {
    ...programs,
    job: `echo $PPID >runner; ${job}`,
    caller: `cd "${sandbox.directory}"; trap : INT
      export PATH="${sandbox.pathEnv().PATH}" LOCKD_CONFIG_DIR="${file("config")}"
      ${systems[system]}
      ${caller}
      echo "ended with $?"; cat`,
  };
  for (const [name, text] of Object.entries(scripts)) writeFileSync(file(name), text);
  const terminal = new Terminal(`exec sh "${file("caller")}"`, { columns: 160, rows: 24 });
  const pidOf = (name: string): number => Number(readFileSync(file(name), "utf8"));
  const runs = (name: string): boolean =>
    processTable().some(({ pid, zombie }) => pid === pidOf(name) && !zombie);
  context.onTestFinished(() => {
    for (const name of ["own", "other"]) {
      if (existsSync(file(name)) && runs(name)) sendTo(pidOf(name), "SIGKILL");
    }
    terminal.close();
    sandbox.remove();
  });
  return { sandbox, terminal, pidOf, runs, begun: () => until(() => existsSync(file("own"))) };
}

describe.concurrent.each(["/proc", "ps", "no ps"] as const)("with %s, an orphan", (system) => {
  const job = "(sh hidden own &); sleep 600";

  test("is killed after a normal end", async (context) => {
    const { terminal, runs } = start(system, { job: "sh hidden own & sh await own" }, context);
    const screen = await terminal.shows("ended with 0");
    expect([runs("own"), screen.includes("ps does not work")]).toEqual([false, system === "no ps"]);
  });

  test.for(["Ctrl-C", "SIGTERM", "SIGKILL", "a lost lease"])("ends at %s", async (how, context) => {
    const { sandbox, terminal, pidOf, runs, begun } = start(system, { job }, context);
    await begun();
    if (how === "Ctrl-C") terminal.press("C-c");
    else if (how === "a lost lease") await sandbox.run(["release", "k", "--force", "--yes"]);
    else process.kill(pidOf("runner"), how);
    await terminal.shows("ended with");
    await sandbox.run(["run", "k", "--", "true"]);
    expect(runs("own")).toBe(false);
  });
});

describe.concurrent.each(["/proc", "ps"] as const)("with %s", (system) => {
  describe.each([
    ["at a terminal", run],
    ["without one", `setsid -w ${run}`],
  ])("%s", (_where, caller) => {
    test("a normal end spares a daemon that forked twice, but no other group", async (context) => {
      const job = `setsid sh -c 'sh visible other &'; timeout 600 sh hidden own &
        sh await own; sh await other`;
      const { terminal, runs } = start(system, { job, caller }, context);
      await terminal.shows("ended with 0");
      expect([runs("own"), runs("other")]).toEqual([false, true]);
    });

    test("a daemon is killed with a command that lockd stops", async (context) => {
      const job = "setsid sh -c 'sh visible own &'; sh await own; sleep 600 &";
      const limited = caller.replace("--linger 0", "--linger 200ms");
      const { terminal, runs } = start(system, { job, caller: limited }, context);
      expect(await terminal.shows("ended with 124")).toContain("started as a service");
      expect(runs("own")).toBe(false);
    });
  });

  test("a group whose leader ends at SIGTERM is not taken for a daemon", async (context) => {
    const job = "bash -c 'set -m; (sh hidden own; exit) & wait'";
    const caller = `setsid -w ${run}`;
    const { terminal, pidOf, runs, begun } = start(system, { job, caller }, context);
    await begun();
    process.kill(pidOf("runner"), "SIGTERM");
    await terminal.shows("ended with 143");
    expect(runs("own")).toBe(false);
  });

  test.for([
    ["before the run", `(sh hidden other &); ${run}`],
    ["beside the run", `(sh await own; sh hidden other &) & ${run}`],
    ["with the mark as an argument", `(sh await own; sh visible other "$(cat mark)" &) & ${run}`],
  ] as const)("what the caller has started %s is spared", async ([when, caller], context) => {
    const job =
      "env | grep ^LOCKD_RUN_LEASES= >mark; sh visible own & sh await own; sh await other";
    const { terminal, runs } = start(system, { job, caller }, context);
    const screen = await terminal.shows("ended with 0");
    expect([runs("own"), runs("other")]).toEqual([false, true]);
    expect(screen.includes("not stopped")).toBe(system === "ps" && when === "beside the run");
  });
});
