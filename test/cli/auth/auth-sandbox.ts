/** Runs commands inside the test's process, with a config directory of their own. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, vi } from "vitest";
import type { loadCommand } from "../../../src/cli/program.ts";
import type { BundleInfo } from "../../../src/security/inspect-bundle.ts";
import { formatPem, type PemBlock, parsePem } from "../../../src/security/pem.ts";
import { commandClass } from "../../support/command-class.ts";

let root = "";

/** Call once in a test file. */
export function useAuthPlace(): void {
  beforeEach(() => {
    root = mkdtempSync(path.join(tmpdir(), "lockd-auth-"));
    for (const name of Object.keys(process.env)) {
      if (name.startsWith("LOCKD_")) vi.stubEnv(name, undefined);
    }
    vi.stubEnv("LOCKD_CONFIG_DIR", at(""));
  });
  afterEach(() => {
    vi.unstubAllEnvs();
    rmSync(root, { recursive: true, force: true });
  });
}

/** A path in the config directory. */
export const at = (name: string): string => path.join(root, "config", name);

export const textAt = (name: string): string => readFileSync(at(name), "utf8");

export const blocksOf = (name: string): PemBlock[] => parsePem(textAt(name), name);

export function rewrite(name: string, change: (blocks: PemBlock[]) => PemBlock[]): void {
  writeFileSync(at(name), formatPem(change(blocksOf(name))));
}

/** `id` is such as `auth:new:ca`. */
export async function run(id: string, ...words: string[]) {
  const written = { stdout: "", stderr: "" };
  const spies = (["stdout", "stderr"] as const).map((stream) =>
    vi.spyOn(process[stream], "write").mockImplementation((text, done?: unknown) => {
      written[stream] += String(text);
      if (typeof done === "function") done();
      return true;
    }),
  );
  try {
    const Command = (await commandClass(id)) as unknown as Awaited<ReturnType<typeof loadCommand>>;
    await new Command(words, { id, version: "0", longForm: false }).execute();
    return { code: Number(process.exitCode ?? 0), ...written };
  } finally {
    process.exitCode = undefined;
    for (const spy of spies) spy.mockRestore();
  }
}

/** Runs `auth new`, which must succeed. */
export async function issue(kind: string, ...words: string[]) {
  const { code, stdout, stderr } = await run(`auth:new:${kind}`, "--json", ...words);
  if (code !== 0) throw new Error(stderr);
  return { ...(JSON.parse(stdout) as BundleInfo), stderr };
}

export async function inspect(name: string): Promise<BundleInfo> {
  return JSON.parse((await run("auth:inspect", "--in", at(name), "--json")).stdout)[0];
}
