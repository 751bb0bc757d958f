/**
 * Builds `dist/`: each command, the library entry and the worker as bundles that share chunks (few
 * files to open at start), and the type declarations. Native and worker-based packages stay
 * external. Last come oclif's manifest and the help pages.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { appendFileSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { type BuildOptions, build, type Metafile, type Plugin } from "esbuild";
import { outlineFile, outlineOf, readManifest } from "../src/cli/program.ts";
import { readManifest as readCommands } from "./cli-docs/manifest.ts";
import { dashboardApart, loadDashboard, withoutDevtools } from "./dashboard-apart.ts";
import { deferredModules, loadedByOldNode } from "./deferred-modules.ts";
import { helpPages } from "./help-pages.ts";
import { linkProgram } from "./link-program.ts";
import { sqliteInside } from "./sqlite-inside.ts";

const root = path.join(import.meta.dirname, "..");

/** Loaded from node_modules as they are: native code, worker files, or large and rarely needed. */
const external = [
  "@aws-sdk/*",
  "@azure/*",
  "better-sqlite3",
  "prom-client",
  "@peculiar/x509",
  "reflect-metadata",
  "snappy",
  "@opentelemetry/*",
  "yaml",
  "typescript",
  "ts-node",
  "tsx",
];

/** CommonJS packages inside an ES module bundle still call `require` for Node's own modules. */
const requireBanner =
  'import { createRequire as lockdCreateRequire } from "node:module";' +
  "const require = lockdCreateRequire(import.meta.url);";

/**
 * The banner for the library. A user's bundler may put it into a CommonJS file, where
 * `import.meta.url` is undefined; any path will do for requiring Node's own modules.
 */
const libraryBanner = requireBanner.replace("import.meta.url", "process.execPath");

/**
 * Loads SQLite lazily. A static import would load it with the library, even for users who only talk
 * to servers and may have left it out of their bundle.
 */
const databaseWhenUsed: Plugin = {
  name: "database-when-used",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^better-sqlite3$/ }, ({ path: name, kind }) =>
      kind === "import-statement" ? { path: name, namespace: "when-used" } : undefined,
    );
    onLoad({ filter: /.*/, namespace: "when-used" }, ({ path: name }) => ({
      contents: `export default (await import("${name}")).default;`,
    }));
  },
};

/** Not minified: Node.js prints the source line of an uncaught error, and people debug into it. */
const library: BuildOptions = {
  entryPoints: { index: "src/index.ts" },
  minifyWhitespace: false,
  minifySyntax: false,
};

/** Everything that starts as a separate process or thread. */
const programs = {
  "lock-contender": "src/storage/disk/lock-contender.ts",
  "mover-worker": "src/storage/disk/journal/mover-worker.ts",
  "index-worker": "src/indexing/index-worker.ts",
  "extending-main": "src/local/extending-main.ts",
};

/** One entry point per command, for oclif's manifest, help and plugins. */
function commandEntries(): Record<string, string> {
  const entries: Record<string, string> = {};
  for (const file of globSync("src/commands/**/*.ts", { cwd: root })) {
    const relative = path.relative("src", file).split(path.sep).join("/");
    entries[relative.replace(/\.ts$/, "")] = file;
  }
  return entries;
}

/** With these `ws` looks for no optional native package, and neither does a user's bundler. */
const plainWebSockets = {
  "process.env.WS_NO_BUFFER_UTIL": '"1"',
  "process.env.WS_NO_UTF_8_VALIDATE": '"1"',
};

const common: BuildOptions = {
  absWorkingDir: root,
  outdir: "dist",
  bundle: true,
  format: "esm",
  platform: "node",
  target: "node22",
  external,
  banner: { js: requireBanner },
  define: plainWebSockets,
  // Identifiers are kept so that stack traces stay readable; minifying the rest speeds up start-up.
  minifyWhitespace: true,
  minifySyntax: true,
  legalComments: "none",
  logLevel: "warning",
};

async function bundle(): Promise<void> {
  // Node.js prints the source line of an uncaught error, so keep lines short.
  const lineLimit = 200;
  const banner = { js: libraryBanner };
  const plugins = [loadedByOldNode, databaseWhenUsed];
  await build({ ...common, entryPoints: programs, lineLimit, banner, plugins });
  await build({ ...common, ...library, banner, plugins });
  // For `require` where only CommonJS can be loaded, as in Jest.
  await build({
    ...common,
    ...library,
    format: "cjs",
    outExtension: { ".js": ".cjs" },
    banner: { js: 'const lockdUrl = require("node:url").pathToFileURL(__filename).href;' },
    define: { ...plainWebSockets, "import.meta.url": "lockdUrl" },
    plugins: [loadedByOldNode],
  });
  // As CommonJS it starts without Node's loader of ES modules, in less time and memory.
  await build({
    ...common,
    entryPoints: ["src/cli/run/watchdog-main.ts"],
    format: "cjs",
    outExtension: { ".js": ".cjs" },
    lineLimit,
    banner: {},
  });
  await commandLine();
  await build({
    ...common,
    entryPoints: commandEntries(),
    splitting: true,
    chunkNames: "commands/chunks/[hash]",
    plugins: [dashboardApart("../dashboard.js")],
  });
  // Ink and React go into a separate ES module that only the dashboard loads. Only they read
  // NODE_ENV; without the define, React's development build would be used.
  await build({
    ...common,
    entryPoints: { dashboard: "src/tui/main.tsx" },
    jsx: "automatic",
    plugins: [withoutDevtools],
    define: { "process.env.NODE_ENV": '"production"', "process.env.DEV": '"false"' },
  });
  writeFileSync(path.join(root, "dist", "load-dashboard.cjs"), loadDashboard);
}

/**
 * The command line is one CommonJS file: there, unlike in ES modules, Node's own modules that a
 * command does not use are not loaded, and only one file has to be found.
 */
async function commandLine(): Promise<void> {
  const { outputFiles, metafile } = await build({
    ...common,
    metafile: true,
    entryPoints: { launch: "src/cli/launch.ts" },
    splitting: true,
    write: false,
    external: external.filter((name) => name !== "better-sqlite3"),
    plugins: [sqliteInside, deferredModules, dashboardApart("./load-dashboard.cjs")],
    banner: {},
    define: { ...plainWebSockets, "import.meta.url": "lockdModuleUrl" },
  });
  const chunks = outputFiles.map(({ path: file, text }) => ({
    name: path.basename(file),
    source: lastSource(metafile, file),
    text,
  }));
  writeFileSync(path.join(root, "dist", "launch.cjs"), linkProgram(chunks, "launch.js"));
}

/** The last input of a chunk, which names it: the other inputs are its dependencies. */
function lastSource({ outputs }: Metafile, file: string): string {
  const inputs = outputs[path.relative(root, file)]?.inputs ?? {};
  // Wherever the packages are.
  return (Object.keys(inputs).at(-1) ?? path.basename(file)).replace(/^.*node_modules\//, "");
}

/** Appends the program's checksum, which is the key of its bytecode cache. */
function nameBuild(): void {
  const file = path.join(root, "dist", "launch.cjs");
  const source = readFileSync(file);
  const sum = createHash("sha256").update(source).digest("hex");
  appendFileSync(file, `//# lockd-build ${sum.slice(0, 16)}\n`);
}

/** Emits the type declarations, and deletes those that the library's entry does not reach. */
function declarations(): void {
  const tsc = path.join(root, "node_modules", "typescript", "bin", "tsc");
  const options = ["--emitDeclarationOnly", "--outDir", "dist/types"];
  execFileSync(process.execPath, [tsc, "-p", "tsconfig.json", ...options], {
    cwd: root,
    stdio: "inherit",
  });
  const wanted = new Set<string>();
  const want = (file: string): void => {
    if (wanted.has(file)) return;
    wanted.add(file);
    for (const [, name = ""] of readFileSync(file, "utf8").matchAll(/"(\.{1,2}\/[^"]+)\.ts"/g)) {
      want(path.join(path.dirname(file), `${name}.d.ts`));
    }
  };
  want(path.join(root, "dist/types/index.d.ts"));
  for (const name of globSync("dist/**/*.d.ts", { cwd: root })) {
    if (!wanted.has(path.join(root, name))) rmSync(path.join(root, name));
  }
  // Types that count as CommonJS serve both kinds of module; those of an ES module only one.
  writeFileSync(path.join(root, "dist/types/package.json"), '{"type":"commonjs"}\n');
  writeFileSync(path.join(root, "dist/index.d.ts"), 'export * from "./types/index.js";\n');
}

/** oclif's list of commands, shipped so that none has to be loaded to be found. */
function manifest(): void {
  const oclif = path.join(root, "node_modules", "oclif", "bin", "run.js");
  execFileSync(process.execPath, [oclif, "manifest"], { cwd: root, stdio: "ignore" });
  // Sorted, so that builds are reproducible whatever order the file system lists files in.
  const file = path.join(root, "oclif.manifest.json");
  const { commands, ...rest } = JSON.parse(readFileSync(file, "utf8")) as { commands: object };
  const sorted = Object.entries(commands).sort(([one], [other]) => (one < other ? -1 : 1));
  const text = JSON.stringify({ commands: Object.fromEntries(sorted), ...rest }, undefined, 2);
  writeFileSync(file, text);
  const outline = outlineOf(readManifest(root));
  writeFileSync(path.join(root, outlineFile), JSON.stringify(outline));
}

/** Help pages are made once here, not at every `--help`. */
function help(): void {
  for (const [name, page] of helpPages(readCommands())) {
    const file = path.join(root, name);
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, page);
  }
}

rmSync(path.join(root, "dist"), { recursive: true, force: true });
mkdirSync(path.join(root, "dist"));
declarations();
await bundle();
nameBuild();
manifest();
help();
