/** Builds `dist/`: the type declarations, the bundles, oclif's manifest and the help pages. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { appendFileSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import own from "../package.json" with { type: "json" };
import { outlineFile, outlineOf, readManifest } from "../src/cli/program.ts";
import { billOfMaterials, bundledPackages } from "./bundled-packages.ts";
import { bundleCommands, bundleProgram } from "./bundles.ts";
import { readManifest as readCommands } from "./cli-docs/manifest.ts";
import { helpPages } from "./help-pages.ts";
import { licenceNotices } from "./licence-notices.ts";

const root = path.join(import.meta.dirname, "..");

/** Runs the command of a package on this Node.js, whichever is on the PATH. */
function runTool(name: string, words: readonly string[], stdio: "inherit" | "ignore"): void {
  const command = path.join(root, "node_modules", ".bin", name);
  execFileSync(process.execPath, [command, ...words], { cwd: root, stdio });
}

/** Appends the program's checksum, which is the key of its bytecode cache. */
function nameBuild(): void {
  const file = path.join(root, "dist", "launch.cjs");
  const source = readFileSync(file);
  const sum = createHash("sha256").update(source).digest("hex");
  appendFileSync(file, `//# lockd-build ${sum.slice(0, 16)}\n`);
}

/** Emits the type declarations, and deletes those that the package's entries do not reach. */
function declarations(): void {
  // `npm run typecheck` checks the types. The declarations are the same without that work.
  const options = ["--emitDeclarationOnly", "--noCheck", "--outDir", "dist/types"];
  runTool("tsc", ["-p", "tsconfig.json", ...options], "inherit");
  const wanted = new Set<string>();
  const want = (file: string): void => {
    if (wanted.has(file)) return;
    wanted.add(file);
    for (const [, name = ""] of readFileSync(file, "utf8").matchAll(/"(\.{1,2}\/[^"]+)\.ts"/g)) {
      want(path.join(path.dirname(file), `${name}.d.ts`));
    }
  };
  want(path.join(root, "dist/types/index.d.ts"));
  want(path.join(root, "dist/types/conformance/conformance.d.ts"));
  want(path.join(root, "dist/types/testing/testing.d.ts"));
  for (const name of globSync("dist/**/*.d.ts", { cwd: root })) {
    if (!wanted.has(path.join(root, name))) rmSync(path.join(root, name));
  }
  // Types that count as CommonJS serve both kinds of module; those of an ES module only one.
  writeFileSync(path.join(root, "dist/types/package.json"), '{"type":"commonjs"}\n');
  writeFileSync(path.join(root, "dist/index.d.ts"), 'export * from "./types/index.js";\n');
  const testing = 'export * from "./types/testing/testing.js";\n';
  writeFileSync(path.join(root, "dist/testing.d.ts"), testing);
}

/** oclif's list of commands, shipped so that none has to be loaded to be found. */
function manifest(): void {
  runTool("oclif", ["manifest"], "ignore");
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
const packages = bundledPackages(root, await bundleProgram());
writeFileSync(path.join(root, "dist", "THIRD-PARTY-NOTICES.txt"), licenceNotices(packages));
// Scanners that search a directory or an image find the file by its ending.
writeFileSync(path.join(root, "dist", "lockd.cdx.json"), billOfMaterials(own, packages));
nameBuild();
await bundleCommands();
manifest();
help();
