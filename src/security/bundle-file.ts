/** Reads bundles from files. */
import { readFileSync } from "node:fs";
import { homedir } from "node:os";
import path from "node:path";
import { LockdConfigError } from "../api/errors.ts";
import { invalidBundle } from "./pem.ts";

/** The absolute path, with a leading `~`, `$VAR` and `${VAR}` expanded. @throws invalid_bundle */
export function expandPath(text: string, env: NodeJS.ProcessEnv): string {
  const expanded = text
    .replace(/^~(?=\/|$)/, () => env.HOME || homedir())
    .replace(/\$(?:\{(\w+)\}|([A-Za-z_]\w*))/g, (whole, braced?: string, bare?: string) => {
      const value = env[braced ?? bare ?? ""];
      if (value === undefined) throw invalidBundle(text, `${whole} is not set`);
      return value;
    });
  return path.resolve(expanded);
}

/** The bytes of a bundle of this kind. @throws invalid_bundle */
export function readBundleFile(file: string, kind: "ca" | "server" | "client"): Buffer {
  try {
    return readFileSync(file);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const problem =
      code === "ENOENT" ? `not found (run 'lockd auth new ${kind}')` : `cannot be read: ${message}`;
    throw new LockdConfigError("invalid_bundle", `bundle ${file} ${problem}`, { cause });
  }
}
