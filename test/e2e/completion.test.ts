/** Completion in real shells, with live names from a store and a server. */
import { existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

const program = path.join(import.meta.dirname, "../../bin/lockd.js");

let sandbox: Sandbox;
let env: NodeJS.ProcessEnv;

beforeAll(async () => {
  sandbox = new Sandbox();
  const bin = path.join(sandbox.directory, "bin");
  mkdirSync(bin);
  symlinkSync(program, path.join(bin, "lockd"));
  const nodeFirst = path.dirname(process.execPath);
  env = {
    PATH: `${bin}:${nodeFirst}:${sandbox.env.PATH}`,
    HOME: sandbox.directory,
    // These tests check the candidates, not the speed, so they must pass under any load.
    LOCKD_COMPLETION_TIMEOUT: "5m",
  };
  for (const key of ["jobs/1", "jobs/2", "report"]) await sandbox.acquire([key]);
  const lease = await sandbox.acquire(["files"]);
  for (const name of ["my report's $5.pdf", "plain.txt"]) {
    const words = ["attachments", "put", "--name", name, "--file", "-"];
    expect((await sandbox.run(words, { env: lease, input: "x" })).code).toBe(0);
  }
  expect((await sandbox.run(["release"], { env: lease })).code).toBe(0);
  await sandbox.run(["enqueue", "mail", "-d", "x"]);
  await sandbox.run(["enqueue", "mails", "-d", "x", "-n", "shop"]);
  await sandbox.run(["context", "add", "production", "--server", "https://a"]);
  writeFileSync(path.join(sandbox.directory, "state.json"), "{}");
});
afterAll(() => sandbox.remove());

/** What bash would put into COMPREPLY for this line with the cursor at its end. */
async function bash(line: string, more: object = {}): Promise<readonly string[]> {
  const script = [
    'eval "$(lockd completion bash)"',
    `COMP_LINE=$LINE COMP_POINT=\${#LINE} COMP_WORDS=($LINE)`,
    'compopt() { echo "compopt $*"; }',
    "_lockd",
    `[ \${#COMPREPLY[@]} = 0 ] || printf "%s\\n" "\${COMPREPLY[@]}"`,
  ].join("\n");
  const words = ["bash", "--norc", "-c", script];
  const { stdout, stderr } = await sandbox.runProgram(words, {
    env: { ...env, LINE: line, ...more },
  });
  expect(stderr).toBe("");
  return stdout.split("\n").filter((text) => text !== "");
}

/** Expects these live names as the completions of `line`. */
async function names(line: string, expected: readonly string[], more: object = {}): Promise<void> {
  expect(await bash(line, more)).toEqual(expected);
}

describe("bash", () => {
  test("commands, topics, flags and their values", async () => {
    expect(await bash("lockd acq")).toEqual(["acquire"]);
    expect(await bash("lockd queue dlq ")).toEqual(["ls", "purge", "redrive", "show"]);
    expect(await bash("lockd get --ty")).toEqual(["--type"]);
    expect(await bash("lockd get --type=")).toEqual(["auto", "raw", "json", "yaml"]);
    expect(await bash("LOCKD_X=1 lockd -v stat")).toEqual(["stats", "status"]);
    expect(await bash("lockd update ")).toEqual(["compopt -o default -o filenames"]);
  });

  test("live names come from the store when no server runs", async () => {
    await names("lockd status ", ["files", "jobs/1", "jobs/2", "report"]);
    await names("lockd status -k jobs/", ["jobs/1", "jobs/2"]);
    await names("lockd status --key=re", ["report"]);
    await names("lockd stats ma", ["mail"]);
    await names("lockd stats -n shop ma", ["mails"]);
    await names("lockd stats ma", ["mails"], { LOCKD_CLIENT_NAMESPACE: "shop" });
    const peeked = await sandbox.run(["queue", "peek", "mail", "--json"]);
    await names("lockd queue retry mail ", [JSON.parse(peeked.stdout)[0].message_id]);
    await names("lockd get -n sh", ["shop"]);
    await names("lockd context use pr", ["production"]);
  });

  test("names that need quotes, in every kind of quotes", async () => {
    const get = "lockd attachments get files --public --name";
    await names(`${get} `, ["my\\ report\\'s\\ \\$5.pdf", "plain.txt"]);
    await names(`${get} 'my`, ["my report'\\''s $5.pdf"]);
    await names(`${get} "my`, ["my report's \\$5.pdf"]);
    // bash reads the quoted completion back as the original name.
    const { stdout } = await sandbox.runProgram(
      ["bash", "-c", `printf %s ${(await bash(`${get} my`))[0]}`],
      { env },
    );
    expect(stdout).toBe("my report's $5.pdf");
  });

  test("a failed lookup is silent, and creates no store", async () => {
    const elsewhere = path.join(sandbox.directory, "elsewhere");
    expect(await bash("lockd status ", { LOCKD_CONFIG_DIR: elsewhere })).toEqual([]);
    expect(existsSync(elsewhere)).toBe(false);
    expect(await bash("lockd -s http://127.0.0.1:1 status ")).toEqual([]);
    expect(await bash("lockd status --context nowhere ")).toEqual([]);
    expect(await bash("lockd nonsense ")).toEqual([]);
    expect(await bash("lockd status ", { LOCKD_CONFIG: "/nowhere.yaml" })).toEqual([]);
  });
});

test("zsh: words, names and files", async (context) => {
  needsProgram("zsh", context);
  const zsh = async (words: readonly string[]): Promise<readonly string[]> => {
    const script = [
      "compdef() { : }; _files() { print -r files }",
      `compadd() { [[ "$*" == *"-S"* ]] && print nospace; print -rl -- "\${values[@]}" }`,
      'eval "$(lockd completion zsh)"',
      `words=("$@") CURRENT=$# PREFIX="\${@[-1]}"`,
      "_lockd",
    ].join("\n");
    const ended = await sandbox.runProgram(["zsh", "-f", "-c", script, "zsh", ...words], { env });
    expect(ended.stderr).toBe("");
    return ended.stdout.split("\n").filter((text) => text !== "");
  };
  expect(await zsh(["lockd", "stat"])).toEqual(["stats", "status"]);
  expect(await zsh(["lockd", "status", "jobs/"])).toEqual(["jobs/1", "jobs/2"]);
  expect(await zsh(["lockd", "status", "--key=re"])).toEqual(["--key=report"]);
  expect(await zsh(["lockd", "attachments", "get", "files", "--name", "my"])).toEqual([
    "my report's $5.pdf",
  ]);
  expect(await zsh(["lockd", "update", ""])).toEqual(["files"]);
});

test("fish: words, names and files", async (context) => {
  needsProgram("fish", context);
  const fish = async (line: string): Promise<readonly string[]> => {
    const script = `lockd completion fish | source; complete -C ${JSON.stringify(line)}`;
    const { stdout } = await sandbox.runProgram(["fish", "-N", "-c", script], { env });
    return stdout.split("\n").filter((text) => text !== "");
  };
  expect(await fish("lockd sta")).toEqual([
    expect.stringMatching(/^stats\t./),
    expect.stringMatching(/^status\t./),
  ]);
  expect(await fish("lockd status jobs/")).toEqual(["jobs/1", "jobs/2"]);
  expect(await fish("lockd attachments get files --name my")).toEqual([
    expect.stringContaining("my report"),
  ]);
  expect((await fish("lockd update sta")).join()).toContain("state.json");
});

describe("through a server", () => {
  let server: RunningProcess & { readonly url: string };
  beforeAll(async () => {
    server = await sandbox.serve(["--drain-grace", "0s"]);
  });
  afterAll(async () => {
    server.child.kill("SIGTERM");
    await server.ended;
  });

  test("names come over its socket and over HTTP; many keys collapse to prefixes", async () => {
    await names("lockd status jobs/", ["jobs/1", "jobs/2"]);
    await names(`lockd -s ${server.url} status jobs/`, ["jobs/1", "jobs/2"]);
    const { connect } = await import("../../dist/index.js" as string);
    const client = connect({ endpoints: server.url });
    for (let at = 0; at < 60; at += 1) {
      for (const key of [`many/a/${at}`, `many/b/${at}`]) {
        await client.acquire({ key, owner: "e2e", ttlMs: 600_000 });
      }
    }
    await client.close();
    await names("lockd status many", ["compopt -o nospace", "many/"]);
    await names("lockd status many/", ["compopt -o nospace", "many/a/", "many/b/"]);
    expect((await bash("lockd status many/a/1")).length).toBe(11);
  });

  test("a server that does not respond in time is not waited for", async () => {
    server.child.kill("SIGSTOP");
    try {
      // The request timeout is an hour, so returning at all proves the completion timeout.
      const limit = { LOCKD_COMPLETION_TIMEOUT: "", LOCKD_CLIENT_TIMEOUT: "1h" };
      expect(await bash(`lockd -s ${server.url} status `, limit)).toEqual([]);
    } finally {
      server.child.kill("SIGCONT");
    }
  });
});

test("the cached bytecode comes from a run that looked up names", async () => {
  const cache = path.join(sandbox.directory, "cache");
  const cachedFiles = (): readonly string[] => {
    const directory = path.join(cache, "lockd", "code");
    return existsSync(directory)
      ? readdirSync(directory).filter((n) => n.endsWith("complete"))
      : [];
  };
  await bash("lockd acq", { XDG_CACHE_HOME: cache });
  expect(cachedFiles()).toEqual([]);
  await bash("lockd status jo", { XDG_CACHE_HOME: cache });
  expect(cachedFiles()).toHaveLength(1);
});
