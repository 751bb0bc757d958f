/**
 * The manual's recipes for esbuild and Next.js build and run as printed, with the packed lockd.
 * Each project installs its packages from the registry.
 */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import own from "../../package.json" with { type: "json" };
import { openLockd } from "../../src/index.ts";
import { drain } from "../features/sql/client/outbox-set-up.ts";
import { announceInstallation } from "../support/announce.ts";
import { install, servicesHome } from "../support/services.ts";
import { until } from "../support/until.ts";
import { pages } from "./pages.ts";

const next = ["next@16.5.3", "react@19.3.1", "react-dom@19.3.1"];
const esbuild = `esbuild@${own.devDependencies.esbuild}`;

const root = path.join(import.meta.dirname, "../..");
const home = mkdtempSync(path.join(tmpdir(), "lockd-bundlers-"));
const manual = pages();
const page = `${manual.get("docs/guides/library.md")}${manual.get("docs/reference/client.md")}`;
const blocks = [...page.matchAll(/```\w+\n([\s\S]*?)```/g)].map(([, code = ""]) => code);
const env = {
  ...process.env,
  PATH: `${servicesHome}/pnpm/node_modules/.bin:${process.env.PATH}`,
  LOCKD_CONFIG_DIR: path.join(home, "config"),
  NEXT_TELEMETRY_DISABLED: "1",
  NODE_ENV: undefined,
  NODE_PATH: undefined,
};

const installers = {
  npm: "npm install --no-audit --no-fund --prefer-offline",
  pnpm: 'pnpm add --store-dir ../../pnpm-store --registry "$(npm config get registry)"',
};

function block(words: string): string {
  return (
    blocks.find((code) => code.includes(words)) ?? expect.unreachable(`no recipe has ${words}`)
  );
}

async function shell(cwd: string, script: string): Promise<string> {
  const running = promisify(execFile)("sh", ["-ec", script], { cwd, env });
  const { stdout } = await running.catch((error) => expect.fail(`${error}\n${error.stdout}`));
  return stdout;
}

beforeAll(async () => {
  await install("pnpm");
  await shell(root, `npm pack --ignore-scripts --silent --pack-destination "${home}"`);
});
afterAll(() => rmSync(home, { recursive: true, force: true }));

async function newProject(installer: string, packages: readonly string[]) {
  const parent = mkdtempSync(path.join(home, "user-"));
  const project = path.join(parent, "project");
  const store = `disk://${parent}/store`;
  const write = (name: string, text: string): void => {
    const file = path.join(project, name);
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, text.replace("disk:///tmp/my-app", store));
  };
  write("package.json", '{"private":true}');
  announceInstallation(`the packed file with ${packages.join(", ")}`);
  await shell(project, `${installer} --ignore-scripts ../../lockd-*.tgz ${packages.join(" ")}`);
  return { parent, project, store, write };
}

/** Starts the standalone server of Next.js, and returns its URL. */
async function serve(folder: string): Promise<string> {
  const address = { HOSTNAME: "127.0.0.1", PORT: String(await freePort()) };
  const server = spawn(process.execPath, ["server.js"], {
    cwd: folder,
    env: { ...env, ...address },
    stdio: ["ignore", "ignore", "inherit"],
    timeout: 300_000,
  });
  const exited = once(server, "exit");
  onTestFinished(async () => {
    server.kill("SIGKILL");
    await exited;
  });
  const url = `http://${address.HOSTNAME}:${address.PORT}`;
  await until(() => fetch(url).then(() => true));
  return url;
}

describe.for(Object.entries(installers))("under %s", ([, installer]) => {
  test("esbuild bundles the guide's first program", async () => {
    const { project, write } = await newProject(installer, [esbuild]);
    write("app.ts", block("reports/daily"));
    expect(await shell(project, block("npx esbuild"))).toBe("run 1\n");
  });

  test("esbuild puts lockd into the bundle if SQLite is a direct dependency", async () => {
    const sqlite = `better-sqlite3@${own.dependencies["better-sqlite3"]}`;
    const { project, write } = await newProject(installer, [esbuild, sqlite]);
    const [, flag = ""] = /`(--external:\S+)` instead/.exec(page) ?? [];
    write("app.ts", block("reports/daily"));
    const script = block("npx esbuild").replace(/--external:\S+/, flag);
    expect(await shell(project, script)).toBe("run 1\n");
  });

  test("the standalone output of Next.js enqueues to a disk store", async () => {
    const { parent, project, store, write } = await newProject(installer, next);
    for (const name of ["lib/lockd.js", "app/mails/route.js"]) write(name, block(`// ${name}`));
    write("next.config.mjs", block("// next.config.mjs").replace("{", '{ output: "standalone",'));
    await shell(project, "node_modules/.bin/next build");
    expect(existsSync(path.join(parent, "store")), "the build opens no store").toBe(false);

    // The output must find nothing in the project's node_modules.
    const deployed = path.join(parent, "deployed");
    renameSync(path.join(project, ".next/standalone"), deployed);
    rmSync(project, { recursive: true });
    const url = await serve(deployed);
    const post = async (body: string) =>
      (await fetch(`${url}/mails`, { method: "POST", body })).status;
    const bodies = ['{"to":"ada"}', '{"to":"bert"}'];
    for (const body of bodies) expect(await post(body)).toBe(202);
    await using lockd = await openLockd({ store });
    expect(await drain(lockd, "mails")).toEqual(bodies);
  });
});
