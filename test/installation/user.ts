/** Somebody who installs lockd: an empty home, a project, and one Node.js and npm on the PATH. */
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { whereIs } from "../bin/node-sandbox.ts";
import { readmeBlock } from "../docs/recipe.ts";
import { until } from "../support/until.ts";

export const root = path.join(import.meta.dirname, "../..");

/** Linked one by one, because their folder may have a Node.js too. */
const tools = "sh bash cat cp ls ps sleep grep base64 tar gzip git sed uname seq tee xz".split(" ");

/** What would tell lockd or npm about this clone. */
const notInherited = /^(LOCKD_|XDG_|NODE_(OPTIONS|PATH)|npm_(?!config_(registry|.*proxy|ca)$))/;

/** The settings by which npm reaches its registry and keeps its downloads. */
const npmFiles = ["userconfig", "globalconfig", "cache"].map((name) => [
  `npm_config_${name}`,
  execFileSync("npm", ["config", "get", name], { encoding: "utf8" }).trim(),
]);

export interface Outcome {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export class User {
  readonly home = realpathSync(mkdtempSync(path.join(tmpdir(), "lockd-user-")));
  readonly project = path.join(this.home, "project");
  readonly #bin = path.join(this.home, "tools");
  readonly #env: NodeJS.ProcessEnv = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !notInherited.test(name))),
    ...Object.fromEntries(npmFiles),
    HOME: this.home,
    PATH: `${this.home}/global/bin:${this.#bin}`,
    npm_config_prefix: path.join(this.home, "global"),
    npm_config_audit: "false",
    npm_config_prefer_offline: "true",
    npm_config_update_notifier: "false",
  };

  /** @param npm The file `npm-cli.js` of the npm to use. */
  constructor(npm = realpathSync(whereIs("npm"))) {
    for (const folder of [this.project, this.#bin]) mkdirSync(folder);
    for (const name of tools) {
      if (whereIs(name) !== "") symlinkSync(whereIs(name), path.join(this.#bin, name));
    }
    symlinkSync(process.execPath, path.join(this.#bin, "node"));
    symlinkSync(npm, path.join(this.#bin, "npm"));
    symlinkSync(path.join(npm, "../npx-cli.js"), path.join(this.#bin, "npx"));
    const scripts = { job: "lockd run k -- /bin/echo held" };
    this.write("package.json", JSON.stringify({ type: "module", scripts }));
  }

  write(name: string, text: string): void {
    writeFileSync(path.join(this.project, name), text, { mode: 0o755 });
  }

  /** Runs a line of shell in the project. */
  try(line: string): Outcome {
    const options = { cwd: this.project, env: this.#env, encoding: "utf8" } as const;
    const { status, stdout, stderr } = spawnSync("/bin/sh", ["-c", line], options);
    return { status, stdout, stderr };
  }

  /** The same, for a line that must succeed. */
  run(line: string): Outcome {
    const outcome = this.try(line);
    assert.equal(outcome.status, 0, `${line}\n${outcome.stdout}${outcome.stderr}`);
    return outcome;
  }

  /** Runs the README's first example, whose last command waits for jobs until it is stopped. */
  async runFirstExample(folderOfLockd = "", backupSteps = ""): Promise<void> {
    this.write("backup.sh", `#!/bin/bash\necho "holding $LOCKD_KEY"\n${backupSteps}\n`);
    this.write("send-mail.sh", '#!/bin/sh\necho "sent $(cat)"\n');
    const output = await this.#runUntilSent(readmeBlock("sh"), folderOfLockd);
    assert.match(output, /^holding backup$.*^sent \{"to":"ada@example.org"\}$/ms);
  }

  /** Runs the README's typed worker, which also waits for jobs until it is stopped. */
  async runTypedWorker(): Promise<void> {
    this.write("worker.mts", readmeBlock("ts", "defineQueue"));
    assert.match(await this.#runUntilSent("node worker.mts"), /^sent to ada@example.org$/m);
  }

  /** What a script has printed when it reports a mail as sent, or ends. */
  async #runUntilSent(script: string, folderOfLockd = ""): Promise<string> {
    const env = { ...this.#env, PATH: [folderOfLockd, this.#env.PATH].filter(Boolean).join(":") };
    const options = { cwd: this.project, env, detached: true };
    const shell = spawn("/bin/sh", ["-ec", script], options);
    const closed = once(shell, "close");
    let output = "";
    for (const stream of [shell.stdout, shell.stderr]) {
      stream.on("data", (chunk: Buffer) => {
        output += chunk.toString();
      });
    }
    try {
      await until(() => shell.exitCode !== null || output.includes("sent "));
    } finally {
      if (shell.exitCode === null && shell.pid !== undefined) process.kill(-shell.pid, "SIGTERM");
      await closed;
    }
    return output;
  }

  /** Runs the README's program, on a store in the home. */
  tryLibrary(): Outcome {
    const store = "/tmp/my-app";
    this.write("program.js", readmeBlock("ts", store).replace(store, `${this.home}/my-app`));
    return this.try("node program.js");
  }

  /** The names of the packages that npm has installed for lockd, in the project or globally. */
  packages(isGlobal = false): string[] {
    const { stdout } = this.run(`npm ls --all --parseable ${isGlobal ? "--global" : ""}`);
    const [, ...folders] = stdout.trim().split("\n");
    const names = folders.map((folder) => folder.replace(/.*node_modules\//, ""));
    return names.filter((name) => name !== "lockd").sort();
  }

  remove(): void {
    rmSync(this.home, { recursive: true, force: true });
  }
}

/** Packs the clone, which must be built; returns the file. */
export function pack(directory: string): string {
  const words = ["pack", "--ignore-scripts", "--silent", "--pack-destination", directory];
  const name = execFileSync("npm", words, { cwd: root, encoding: "utf8" })
    .trim()
    .split("\n")
    .at(-1);
  return path.join(directory, name ?? "");
}
