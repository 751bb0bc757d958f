/** Reads bundles from files. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { LockdConfigError } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { homeDirectory } from "./home-directory.ts";
import { invalidBundle } from "./pem.ts";

/** Room for half a million revoked serials; a larger file was named by mistake. */
const bundleBytesMax = 16 * 1024 ** 2;

/** A server would not trust the clients of a second CA. */
const caElsewhere =
  " first, unless there is a CA already: set LOCKD_CONFIG_DIR to its directory, or issue with " +
  "--ca-in";

/** The absolute path, with a leading `~`, `$VAR` and `${VAR}` expanded. @throws invalid_bundle */
export function expandPath(text: string, env: NodeJS.ProcessEnv): string {
  const expanded = text
    .replace(/^~(?=\/|$)/, () => {
      const home = homeDirectory(env, text.slice(1) || undefined);
      if (home === undefined) throw invalidBundle(text, "this user has no home directory");
      return home;
    })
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
    if (statSync(file).size > bundleBytesMax) throw new Error("it is too large to be one");
    return readFileSync(file);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const advice = `run 'lockd auth new ${kind}'${kind === "ca" ? caElsewhere : ""}`;
    const problem = code === "ENOENT" ? `not found (${advice})` : `cannot be read: ${message}`;
    throw new LockdConfigError("invalid_bundle", `bundle ${file} ${problem}`, { cause });
  }
}

/** The files `<prefix>*.pem` of a directory, in order; none if it cannot be listed. */
export function bundleFilesIn(directory: string, prefix: string): string[] {
  return (orUndefined(() => readdirSync(directory)) ?? [])
    .filter((name) => name.startsWith(prefix) && name.endsWith(".pem"))
    .sort()
    .map((name) => path.join(directory, name));
}
