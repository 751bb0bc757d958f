/** Queries from the command line. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
const big = JSON.stringify({ status: "big", text: "x".repeat(300_000) });

beforeAll(async () => {
  sandbox = new Sandbox();
  await using client = await openLockd({ store: sandbox.storeUrl });
  const values: [key: string, value: unknown][] = [
    ["a-b", { status: "open", n: 1 }],
    ["a/b", { status: "open", n: 2 }],
    ["c", { status: "done", n: 3 }],
    ["z", JSON.parse(big)],
  ];
  for (const [key, value] of values) {
    const session = await client.acquire({ key, owner: "w", ttlMs: 30_000 });
    await session.saveAndRelease(value);
  }
});
afterAll(() => sandbox.remove());

const run = (...words: string[]) => sandbox.run(words);

describe.concurrent("query", () => {
  test("keys as an array or as lines; no match prints [] or nothing", async () => {
    expect(await run("query", "/status=open")).toMatchObject({
      code: 0,
      stdout: '["a-b","a/b"]\n',
      stderr: "",
    });
    expect((await run("query", "/status=open", "/n>1", "-o", "text")).stdout).toBe("a/b\n");
    expect((await run("query", '/a="b"')).stdout).toBe("[]\n");
    expect(await run("query", '/a="b"', "-o", "text")).toMatchObject({ code: 0, stdout: "" });
    expect((await run("client", "query", "", "-o", "text")).stdout).toBe("a-b\na/b\nc\nz\n");
  });

  test("a likely mistake gets a warning, which keeps the stderr of --print-meta JSON", async () => {
    const words = ["query", "or.eq{f=/n,v=1},or.eq{f=/n,v=2}", "or.eq{f=/n,v=2},or.eq{f=/n,v=3}"];
    expect(await run(...words)).toMatchObject({
      code: 0,
      stdout: '["a-b","a/b","c"]\n',
      stderr: expect.stringMatching(/^warning: the or\. clauses of all selectors .*\n$/),
    });
    expect(JSON.parse((await run(...words, "--print-meta")).stderr).warnings).toHaveLength(1);
    const advised = words.map((word, at) => word.replaceAll("or.", `and.${at - 1}.or.`));
    expect(await run(...advised)).toMatchObject({ stdout: '["a/b"]\n', stderr: "" });
  });

  test("documents, rows, and the cursor of the next page", async () => {
    const first = await run("query", "", "-d", "--limit", "2", "--print-meta");
    expect(first.stdout).toBe('{"status":"open","n":1}\n{"status":"open","n":2}\n');
    const meta = JSON.parse(first.stderr);
    expect(meta).toMatchObject({ metadata: { engine: "index" } });
    const next = await run("query", "", "-d", "--rows", "--cursor", meta.cursor);
    expect(next.stdout).toBe(
      '{"ns":"default","key":"c","ver":1,"doc":{"status":"done","n":3}}\n' +
        `{"ns":"default","key":"z","ver":1,"doc":${big}}\n`,
    );
    const keys = await run("query", "", "--print-meta", "--limit", "4");
    expect(JSON.parse(keys.stderr)).not.toHaveProperty("cursor");
  });

  test("a file for each document; one file for all", async () => {
    const out = path.join(sandbox.directory, "out");
    expect(await run("query", "", "-F", out)).toMatchObject({ code: 0, stdout: "" });
    expect(readdirSync(out).sort()).toEqual(["a-b-1.json", "a-b.json", "c.json", "z.json"]);
    expect(readFileSync(path.join(out, "a-b-1.json"), "utf8")).toBe('{"status":"open","n":2}\n');
    expect(readFileSync(path.join(out, "z.json"), "utf8")).toBe(`${big}\n`);
    expect(statSync(out).mode & 0o777).toBe(0o755);
    const file = path.join(sandbox.directory, "open.ndjson");
    await run("query", "/status=open", "-d", "-f", file);
    expect(readFileSync(file, "utf8").trim().split("\n")).toHaveLength(2);
    expect(statSync(file).mode & 0o777).toBe(0o600);
    await run("query", "/status=done", "-f", file);
    expect(readFileSync(file, "utf8")).toBe('["c"]\n');
  });

  test.each([
    [["query"], /name a selector/],
    [["query", "", "-d", "-o", "text"], /--output text/],
    [["query", "", "-F", "x", "-f", "y"], /--directory cannot be combined/],
    [["query", "", "--rows"], /--rows goes with/],
    [["query", "", "--limit", "many"], /--limit "many"/],
    [["query", "", "--engine", "tree"], /--engine/],
    [["query", "status=open"], /invalid_lql/],
    [["index", "rebuild"], /--all/],
    [["index", "rebuild", "-n", "a", "--all"], /--all/],
    [["namespace", "set", "query"], /--preferred/],
  ])("%j is a usage error", async (words, message) => {
    const { code, stdout, stderr } = await sandbox.run(words);
    expect([code, stdout, stderr]).toEqual([2, "", expect.stringMatching(message)]);
  });

  test("what the engine refuses is exit 12, with nothing on stdout", async () => {
    const { code, stdout, stderr } = await run("query", "", "--cursor", "x", "--json");
    expect([code, stdout, JSON.parse(stderr).error]).toEqual([12, "", "invalid_cursor"]);
  });

  test("a long inline scan is not cut short by its pauses", async () => {
    const namespace = "many";
    const count = 1_500;
    const filler = "y".repeat(2_000);
    await using client = await openLockd({ store: sandbox.storeUrl });
    const save = async (n: number): Promise<void> => {
      const session = await client.acquire({ namespace, key: `k${n}`, owner: "w", ttlMs: 30_000 });
      await session.saveAndRelease({ filler, n });
    };
    for (let n = 0; n < count; n += 300) {
      await Promise.all(Array.from({ length: 300 }, (_, i) => save(n + i)));
    }
    await run("namespace", "set", "query", "-n", namespace, "--preferred", "scan");
    const last = await run("query", "/n=999", "-n", namespace, "-o", "text", "--print-meta");
    expect(last.stdout).toBe("k999\n");
    expect(JSON.parse(last.stderr).metadata.query_candidates_seen).toBe(String(count));
    const found = await run("query", "/n>=1499", "-n", namespace, "-d", "--rows");
    expect(JSON.parse(found.stdout)).toMatchObject({ key: "k1499" });
  });

  test("a reader that leaves early ends it quietly", async () => {
    const { child, ended } = sandbox.start(["query", "", "-d"]);
    child.stdout?.once("data", () => child.stdout?.destroy());
    expect(await ended).toMatchObject({ code: 0, stderr: "" });
  });
});

test("an incomplete result is noted, unless a few rows were asked for; files get all", async () => {
  const full = new Sandbox();
  try {
    await using client = await openLockd({ store: full.storeUrl });
    for (let n = 0; n < 101; n += 1) {
      const session = await client.acquire({ key: `k${n}`, owner: "w", ttlMs: 30_000 });
      await session.saveAndRelease({ n });
    }
    const more = "there are more; see --all, --limit and --cursor\n";
    const out = path.join(full.directory, "out");
    expect(await full.run(["query", ""])).toMatchObject({ code: 0, stderr: more });
    expect(await full.run(["query", "", "-F", out, "--limit", "2"])).toMatchObject({
      stderr: more,
    });
    expect(await full.run(["query", "", "--limit", "2"])).toMatchObject({ code: 0, stderr: "" });
    expect(await full.run(["query", "", "-F", out])).toMatchObject({ code: 0, stderr: "" });
    expect(readdirSync(out)).toHaveLength(101);
  } finally {
    full.remove();
  }
});

test("without a server, what was committed is found by the next query", async () => {
  for (const n of [1, 2]) {
    const words = ["sh", "-c", `echo '{"fresh":${n}}' >fresh.json; ${"$LOCKD"} update fresh.json`];
    const env = { LOCKD: sandbox.command };
    expect((await sandbox.run(["run", "-n", "fresh", "k", "--", ...words], { env })).code).toBe(0);
    expect((await run("query", `/fresh=${n}`, "-n", "fresh")).stdout).toBe('["k"]\n');
    // Without an index at all, every document is a candidate.
    await run("index", "flush", "-n", "fresh", "--mode", "wait");
  }
});

test("what a killed server had committed is found", async () => {
  const server = await sandbox.serve();
  const lease = await sandbox.acquire(["-s", server.url, "-n", "killed", "doc"]);
  await sandbox.run(["update"], { env: lease, input: '{"s":"kept"}' });
  await sandbox.run(["release"], { env: lease });
  server.child.kill("SIGKILL");
  await server.ended;
  const words = ["query", "/s=kept", "-n", "killed", "--refresh", "wait_for"];
  expect((await run(...words)).stdout).toBe('["doc"]\n');
});

describe("namespace and index", () => {
  test("making keys exact keeps spellings apart", async () => {
    const set = await run("namespace", "set", "keys", "exact", "-n", "ids");
    expect(JSON.parse(set.stdout).keys).toBe("exact");
    const both = await run("run", "-n", "ids", "User:1", "--also", "user\\:1", "--", "true");
    expect(both.code).toBe(0);
  });

  test("get, set with a condition, and the short form", async () => {
    const unset = JSON.parse((await run("ns", "get", "-n", "cfg")).stdout);
    expect(unset).toEqual({
      namespace: "cfg",
      query: { preferred_engine: "index", fallback_engine: "none" },
    });
    const set = await run("namespace", "set", "query", "-n", "cfg", "--fallback", "scan");
    const { etag, query } = JSON.parse(set.stdout);
    expect(query).toEqual({ preferred_engine: "index", fallback_engine: "scan" });
    const text = await run("namespace", "get", "-n", "cfg", "-o", "text");
    expect(text.stdout).toBe(
      "Namespace: cfg\nPreferred query engine: index\n" +
        `Fallback query engine: scan\nETag: ${etag}\n`,
    );
    const stale = ["namespace", "set", "query", "-n", "cfg", "--preferred", "scan"];
    expect((await run(...stale, "--if-match", "other")).code).toBe(4);
    expect((await run(...stale, "--if-match", etag)).code).toBe(0);
  });

  test("through a server: the same commands give the same output", async () => {
    const server = await sandbox.serve();
    try {
      const through = ["-s", server.url];
      expect((await run(...through, "query", "/n>=3", "-o", "text")).stdout).toBe("c\n");
      expect((await run("query", "/n>=3", "-d")).stdout).toBe('{"status":"done","n":3}\n');
      const documents = await run(...through, "query", "/status=big", "-d");
      expect(documents.stdout).toBe(`${big}\n`);
      expect((await run(...through, "-v", "namespace", "get")).code).toBe(0);
    } finally {
      server.child.kill("SIGTERM");
      await server.ended;
    }
  });
});
