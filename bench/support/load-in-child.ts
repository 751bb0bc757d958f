/**
 * Runs the clients of a load in a new process. If all runs shared one process, the garbage of
 * earlier runs would slow later ones, and the server would look slow.
 */
import { spawn } from "node:child_process";
import path from "node:path";
import { type Measured, outputOf } from "./children.ts";
import type { LoadOptions, LoadResult } from "./load.ts";
import type { CycleName } from "./named-cycles.ts";

const program = path.join(import.meta.dirname, "cycle-load.ts");

export type NamedLoad = LoadOptions & { readonly cycle: CycleName };

/** @throws when a cycle fails, with the program's standard error on ours */
export async function loadInChild(
  server: Pick<Measured, "pid" | "url">,
  options: NamedLoad,
): Promise<LoadResult> {
  const words = ["--no-warnings", program, String(server.pid), server.url, JSON.stringify(options)];
  const child = spawn(process.execPath, words, { stdio: ["ignore", "pipe", "inherit"] });
  return JSON.parse(await outputOf(child)) as LoadResult;
}
