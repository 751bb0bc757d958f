/** The demo as a bundle that Node can run, made once a test file. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { build, type Plugin } from "esbuild";
import { withInk } from "../../../scripts/bundles.ts";
import { sampleNowMs } from "./sample-data.ts";

export interface DemoProgram {
  /** A shell command line. */
  readonly command: (scenario: string) => string;
  remove(): void;
}

/**
 * Stops the dashboard's clock, because screens are compared with saved ones. Ink must keep the real
 * clock: it draws no further frame until time has passed.
 */
const stoppedClock: Plugin = {
  name: "stopped-clock",
  setup({ onLoad }) {
    onLoad({ filter: /\/src\/tui\// }, ({ path: file }) => ({
      contents: readFileSync(file, "utf8").replaceAll("Date.now()", String(sampleNowMs)),
      loader: "default",
    }));
  },
};

export async function demoProgram(): Promise<DemoProgram> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-tui-"));
  const outfile = path.join(directory, "demo.mjs");
  await build({
    ...withInk,
    entryPoints: { demo: path.join(import.meta.dirname, "demo-main.ts") },
    plugins: [stoppedClock],
    outdir: directory,
    outExtension: { ".js": ".mjs" },
  });
  return {
    command: (scenario) => `${process.execPath} ${outfile} ${scenario}`,
    remove: () => rmSync(directory, { recursive: true, force: true }),
  };
}
