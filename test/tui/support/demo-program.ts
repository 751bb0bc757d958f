/** The demo as a bundle that Node can run, made once a test file. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { build } from "esbuild";
import { withInk } from "../../../scripts/bundles.ts";

export interface DemoProgram {
  /** A shell command line. */
  readonly command: (scenario: string) => string;
  remove(): void;
}

export async function demoProgram(): Promise<DemoProgram> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-tui-"));
  const outfile = path.join(directory, "demo.mjs");
  await build({
    ...withInk,
    entryPoints: { demo: path.join(import.meta.dirname, "demo-main.ts") },
    outdir: directory,
    outExtension: { ".js": ".mjs" },
  });
  return {
    command: (scenario) => `${process.execPath} ${outfile} ${scenario}`,
    remove: () => rmSync(directory, { recursive: true, force: true }),
  };
}
