/** Reads the files of `deploy/`. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import type { ProcessResult } from "../e2e/sandbox.ts";

export const recipePath = (file: string): string =>
  path.join(import.meta.dirname, "../../deploy", file);

export const recipe = (file: string): string => readFileSync(recipePath(file), "utf8");

/** Resolves with the standard output of a process that must exit with 0. */
export async function succeeds(running: Promise<ProcessResult>): Promise<string> {
  const { code, stdout, stderr } = await running;
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}
