/** Nothing heavy is loaded by a command that does not need it. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { globSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import type { Profiler } from "node:inspector";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";

const root = path.join(import.meta.dirname, "../..");
const directory = mkdtempSync(path.join(tmpdir(), "lockd-loading-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const script = `
  import { registerHooks } from "node:module";
  const seen = [];
  registerHooks({ load(url, context, next) { seen.push(url); return next(url, context); } });
  process.on("exit", () => process.stderr.write("LOADED " + seen.join(" ")));
  const { launch } = await import(process.env.LAUNCH);
  await launch(JSON.parse(process.env.WORDS), process.env.ROOT);
`;

const nodeWords = ["--no-warnings", "--input-type=module", "-e", script];

function environment(words: readonly string[]): NodeJS.ProcessEnv {
  return {
    ...process.env,
    LOCKD_CONFIG_DIR: directory,
    LAUNCH: path.join(root, "src/cli/launch.ts"),
    WORDS: JSON.stringify(words),
    ROOT: root,
  };
}

function loadedFiles(stderr: string): readonly string[] {
  const at = stderr.lastIndexOf("LOADED ");
  if (at === -1) throw new Error(`lockd did not tell what it loaded: ${stderr}`);
  return stderr.slice(at + 7).split(" ");
}

/** Files loaded while lockd ran with these words. */
function loadedBy(words: readonly string[]): readonly string[] {
  const env = environment(words);
  const { stderr } = spawnSync(process.execPath, nodeWords, { env, encoding: "utf8" });
  return loadedFiles(stderr);
}

/** Files loaded by a server until it was ended, which happens as soon as it listens. */
async function loadedByServer(words: readonly string[]): Promise<readonly string[]> {
  const child = spawn(process.execPath, nodeWords, { env: environment(words) });
  let stderr = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    if (!stderr.includes('"listening"') && text.includes('"listening"')) child.kill("SIGTERM");
    stderr += text;
  });
  await once(child, "close");
  return loadedFiles(stderr);
}

/** Matches files by the start of their paths. Each path must exist, so that a rename is noticed. */
function under(...starts: readonly string[]): (file: string) => boolean {
  const missing = starts.filter((start) => globSync(`${start}*`, { cwd: root }).length === 0);
  if (missing.length > 0) throw new Error(`no file begins with ${missing.join(", ")}`);
  return (file) => starts.some((start) => file.includes(`/${start}`));
}

const packages = (...names: readonly string[]) =>
  under(...names.map((one) => `node_modules/${one}`));

const enginePorts = under("src/ports", "src/engine/limits");
const engineOrStore = under("src/engine/", "src/storage/", "node_modules/better-sqlite3");
const engine = (file: string): boolean => engineOrStore(file) && !enginePorts(file);
const drawing = packages("ink", "react", "yoga-layout");
const screen = (file: string): boolean => drawing(file) || file.endsWith(".tsx");
const observing = packages("prom-client", "@opentelemetry", "@grpc");
const clouds = packages("@aws-sdk", "@smithy", "@azure");
const others = packages("yaml", "typescript", "undici", "croner");
const mcp = under("src/features/mcp", "node_modules/@modelcontextprotocol", "node_modules/zod");
const rest = [under("src/server"), others, observing, clouds, mcp];

/** The files that belong to one of the parts. */
function among(files: readonly string[], parts: readonly ((file: string) => boolean)[]): string[] {
  return files.filter((file) => parts.some((has) => has(file)));
}

test("a command against a server loads neither engine nor store", () => {
  const files = loadedBy(["status", "k", "-s", "http://127.0.0.1:1", "--retries", "-1"]);
  expect(files.some((file) => file.includes("node-dispatcher"))).toBe(true);
  expect(among(files, [engine, screen, ...rest])).toEqual([]);
});

// An update needs these without a server too: the body that can be sent again, and JSON's syntax.
const ofUpdates = under("src/platform/json/compact", "src/platform/json/scan-json");

test.each([
  ["a database", []],
  ["a shared log", ["--store", `disk://${directory}/log?shared=true`]],
])("a command on %s that nobody owns loads neither the HTTP client nor LQL", (_store, words) => {
  const files = loadedBy(["acquire", "k", ...words]).filter((file) => !ofUpdates(file));
  expect(among(files, [under("src/engine/keys/leases/grant")])).toHaveLength(1);
  expect(
    among(files, [
      ...rest,
      under("src/client/transports/http/", "src/platform/multipart/", "src/features/query/lql/"),
    ]),
  ).toEqual([]);
  expect(
    among(files, [
      under(
        "src/features/islands/engine/membership/",
        "src/features/islands/engine/consensus/island.ts",
      ),
    ]),
  ).toEqual([]);
});

/** Names of the classes of which lockd made an object while it ran with these words. */
function madeBy(words: readonly string[]): readonly string[] {
  const coverage = mkdtempSync(path.join(directory, "coverage-"));
  const env = { ...environment(words), NODE_V8_COVERAGE: coverage };
  expect(spawnSync(process.execPath, nodeWords, { env }).status).toBe(0);
  return readdirSync(coverage)
    .flatMap((file) => {
      const text = readFileSync(path.join(coverage, file), "utf8");
      return (JSON.parse(text) as Profiler.TakePreciseCoverageReturnType).result;
    })
    .filter(({ url }) => url.includes("/src/engine/"))
    .flatMap(({ functions }) => functions)
    .filter(({ ranges }) => (ranges[0]?.count ?? 0) > 0)
    .map(({ functionName }) => functionName);
}

test.each([
  [["enqueue", "jobs", "x"], ["EngineQueues"]],
  [["run", "k", "--", "true"], ["EngineTransactions"]],
])("%j makes only the parts of the engine that it uses", (words, parts) => {
  const made = madeBy(words).filter((name) => /^(Engine[A-Z]\w+|Sweeper)$/.test(name));
  expect(made).toEqual(parts);
});

test("tui --once loads neither Ink nor React", () => {
  const files = loadedBy(["tui", "--once"]);
  expect(files.some((file) => file.includes("src/tui/once"))).toBe(true);
  expect(among(files, [screen])).toEqual([]);
});

test("a server that nobody observes loads neither metrics nor traces", async () => {
  const files = await loadedByServer(["serve", "--store", "mem://", "--listen", "127.0.0.1:0"]);
  expect(files.some((file) => file.includes("src/server/server"))).toBe(true);
  const own = under(
    "src/features/telemetry/server",
    "src/server/request-observer",
    "src/features/telemetry/platform/otlp-tracing",
  );
  expect(
    among(files, [observing, own, under("src/features/telemetry/platform/otlp-grpc")]),
  ).toEqual([]);
});

test("help, version and usage errors load nothing of either", () => {
  const help = [["--help"], ["acquire", "--help"]];
  for (const words of [...help, ["version"], ["status", "--nope"], ["acquire", "--ttl", "x"]]) {
    const files = loadedBy(words);
    expect(among(files, [under("src/cli/launch")])).toHaveLength(1);
    expect(among(files, [engine, screen, ...rest, under("src/embedded/", "src/tui/")])).toEqual([]);
  }
});

test("only a command that issues a certificate loads the library for that", () => {
  const out = ["--out", path.join(directory, "issued", "ca.pem")];
  const loadsLibrary = (words: string[]) => loadedBy(words).some((file) => /@peculiar/.test(file));
  expect(loadsLibrary(["auth", "new", "ca", ...out])).toBe(true);
  expect(loadsLibrary(["auth", "verify", "--in", out[1] ?? ""])).toBe(false);
});
