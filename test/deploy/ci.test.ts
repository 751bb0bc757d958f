/** The jobs of deploy/ci run step by step against a server with certificates. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { freePort } from "../../examples/support/free-port.ts";
import { type RunningProcess, Sandbox } from "../e2e/sandbox.ts";
import { readGithubEnv } from "../support/github-env.ts";
import { until } from "../support/until.ts";
import { recipe, succeeds } from "./recipes.ts";
import { installedProgram } from "./shipped.ts";

const sandbox = new Sandbox(await installedProgram());
const at = (name: string): string => path.join(sandbox.directory, name);
const owner = 'it\'s $(a) "job"\nEND\nINJECTED=1\n';
const cancelled = 143;
let server: RunningProcess;
let runner: Record<string, string>;

beforeAll(async () => {
  const address = `127.0.0.1:${await freePort()}`;
  await succeeds(
    sandbox.runScript(`lockd auth new ca; lockd auth new server
      lockd auth new client --cn ci --out ${at("ci.pem")}`),
  );
  server = sandbox.start(["serve", "--store", "mem://", "--listen", address]);
  await server.waitForStderr("listening");
  runner = { ...sandbox.pathEnv(), LOCKD_CONFIG_DIR: at("runner"), LOCKD_CLIENT_SERVER: address };
});

afterAll(async () => {
  server.child.kill("SIGKILL");
  await server.ended;
  sandbox.remove();
});

const bash = (script: string, env: object) =>
  sandbox.runProgram(["bash", "-ec", script], { env: { ...runner, ...env } });

/** The shell of the job that runs, to which alone a runner may send its signal. */
let shell: ChildProcess;

/** Like a runner, waits for the shell and not for what that has left behind. */
async function inJob(script: string, env: object): Promise<number> {
  const all = { ...sandbox.env, ...runner, ...env };
  // Read from a file, bash does not replace itself by the last command.
  writeFileSync(at("step.sh"), `${script}\n`);
  shell = spawn("bash", ["-e", "step.sh"], { cwd: sandbox.directory, env: all, stdio: "ignore" });
  return (await once(shell, "exit"))[0] ?? cancelled;
}

const asClient = (script: string) => succeeds(bash(script, { LOCKD_CLIENT_BUNDLE: at("ci.pem") }));

interface Step {
  readonly if?: string;
  readonly run?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** Resolves with the exit code of the first step that fails, or 0. */
async function github(job: string, edit: (script: string) => string): Promise<number> {
  const steps: Step[] = parse(recipe("ci/github-actions.yml")).jobs[job].steps;
  const env = { RUNNER_TEMP: sandbox.directory, GITHUB_ENV: at("env"), GITHUB_WORKFLOW: owner };
  let code = 0;
  for (const step of steps) {
    if (step.run === undefined || step.run.startsWith("npm install")) continue;
    const [, needed] = /^always\(\) && env\.(\w+) != ''$/.exec(step.if ?? "") ?? [];
    if (needed === undefined ? code !== 0 : !(needed in env)) continue;
    const expressions: Record<string, string> = {
      "secrets.CLIENT_PEM": readFileSync(at("ci.pem"), "utf8").trim(),
      "job.status != 'success'": String(code !== 0),
    };
    const own = Object.entries(step.env ?? {}).map(([name, text]) => [
      name,
      expressions[text.slice(3, -2).trim()],
    ]);
    writeFileSync(at("env"), "");
    const ended = await inJob(edit(step.run), { ...env, ...Object.fromEntries(own) });
    Object.assign(env, readGithubEnv(readFileSync(at("env"), "utf8")));
    code ||= ended;
  }
  return code;
}

async function gitlab(job: string, edit: (script: string) => string): Promise<number> {
  const { script, after_script: after = [] } = parse(recipe("ci/gitlab-ci.yml"))[job];
  const env = { LOCKD_CLIENT_BUNDLE: at("ci.pem"), CI_JOB_URL: owner };
  rmSync(at(".lease"), { force: true });
  const code = await inJob(edit(script.join("\n")), env);
  await bash(after.join("\n"), env);
  return code;
}

describe.each([
  { service: "GitHub", run: github, job: "one-step" },
  { service: "GitHub", run: github, job: "several-steps" },
  { service: "GitLab", run: gitlab, job: "one-step" },
  { service: "GitLab", run: gitlab, job: "several-steps" },
])("$service, $job", ({ service, run, job }) => {
  const deploy = (key: string, script: string, wait = "30m"): Promise<number> => {
    writeFileSync(at("deploy.sh"), `#!/bin/sh\nset -e\n${script}\n`, { mode: 0o755 });
    return run(job, (text) =>
      text
        .replace(" deploy --", ` ${key} --`)
        .replace("--wait 30m", `--wait ${wait}`)
        // By default, a script that needs 5 s to get to its trap is killed.
        .replace("lockd run ", "lockd run --ttl 10m --term-grace 2m "),
    );
  };

  test("holds the key, frees it, and commits only if the job succeeds", async () => {
    const key = `${service}/${job}`;
    const seen = 'printf %s "$INJECTED$LOCKD_CLIENT_OWNER" >owner';
    expect(await deploy(key, `lockd update -d '{"n":1}'; ${seen}`)).toBe(0);
    expect(readFileSync(at("owner"), "utf8").slice(0, owner.length - 1)).toBe(owner.trim());
    expect(await deploy(key, `lockd update -d '{"n":2}'; exit 42`, "0")).toBe(42);
    expect(await asClient(`lockd run ${key} --no-wait -- lockd get`)).toMatch(/"n": ?1/);
  });

  test("does not deploy while somebody else holds the key", async () => {
    const key = `${service}/${job}/held`;
    await asClient(`lockd acquire ${key} --ttl 30m --owner other`);
    expect(await deploy(key, "exit 42", "0")).toBe(5);
    expect(await asClient(`lockd status ${key}`)).toContain("other");
  });

  test("a job that is cancelled while it waits does not keep the key", async () => {
    const key = `${service}/${job}/cancelled`;
    const status = async () => JSON.parse(await asClient(`lockd status ${key} --json`));
    await asClient(`lockd acquire ${key} --ttl 30m --owner other`);
    const ended = deploy(key, "exit 42");
    await until(async () => (await status()).waiters === 1);
    shell.kill("SIGTERM");
    expect(await ended).not.toBe(42);
    await asClient(`lockd release ${key} --force --yes`);
    const { held, remaining_ms } = await until(async () => {
      const now = await status();
      return !now.waiters && now;
    });
    // Only this acquire cannot replace its shell. Its minute is rounded up to a whole second.
    if (service === "GitLab" && job === "several-steps")
      expect(remaining_ms ?? 0).toBeLessThanOrEqual(61_000);
    else expect(held).toBe(false);
  });

  test("a job that is cancelled while it deploys ends its work, then frees the key", async () => {
    const key = `${service}/${job}/interrupted`;
    for (const name of ["begun", "ended"]) rmSync(at(name), { force: true });
    const work =
      "trap 'touch ended; exit 1' TERM; touch begun; for _ in $(seq 1200); do sleep 0.1; done";
    const ended = deploy(key, work);
    await until(() => existsSync(at("begun")));
    shell.kill("SIGTERM");
    expect(await ended).not.toBe(0);
    expect(existsSync(at("ended"))).toBe(true);
    await asClient(`lockd acquire ${key} --no-wait`);
  });

  test.runIf(job === "several-steps")("fails if the lease has ended early", async () => {
    const key = `${service}/lost`;
    expect(await deploy(key, `lockd release ${key} --force --yes`)).toBe(6);
  });
});
