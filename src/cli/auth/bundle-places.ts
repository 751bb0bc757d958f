/** Where bundles lie, and under which name a new one is written. */
import { existsSync } from "node:fs";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { UsageError } from "../../api/usage-error.ts";
import { configDirectory, expandHome } from "../../platform/home-directory.ts";
import { expandPath } from "../../security/bundle-file.ts";
import { loadConfig } from "../connection/config-file.ts";
import { readSettings, type SettingName, type SettingValues } from "../serve/settings.ts";

/** Each kind's file is called `<kind>.pem`; further ones have a number before the dot. */
export const bundleKinds = ["ca", "server", "client", "tc-client"] as const;

export type BundleKind = (typeof bundleKinds)[number];

const numberMax = 999;

/** The path that a flag names, else `name` in the config directory. @throws UsageError */
export function placeOf(given: string | undefined, name: string, env: NodeJS.ProcessEnv): string {
  if (given === undefined) return path.join(configDirectory(env), name);
  if (given.trim() === "") throw new UsageError(`the path in place of ${name} is empty`);
  return path.resolve(expandHome(given.trim(), env));
}

/** What a server that is started here without flags would use. @throws UsageError */
export async function serverPlaces(flags: { config?: string | undefined }, env: NodeJS.ProcessEnv) {
  const config = await loadConfig(flags.config, env);
  return placesIn(readSettings({ flags: {}, env, config }), env);
}

/** Functions, because a default place needs a home directory, which not every user has. */
export function placesIn(settings: SettingValues, env: NodeJS.ProcessEnv) {
  const set = (name: SettingName): string | undefined => {
    const text = settings[name].text.trim();
    return text === "" ? undefined : expandPath(text, env);
  };
  return {
    bundle: (given?: string) => placeOf(given ?? set("bundle"), "server.pem", env),
    trustDirectory: (given?: string) => placeOf(given ?? set("tc-trust-dir"), "tc-trust.d", env),
    self: () => settings.self.text.trim() || undefined,
    denylist: () => set("denylist-path"),
  };
}

export type ServerPlaces = ReturnType<typeof placesIn>;

/** A file to write, and what to do if it exists: `number` takes the next free name. */
export interface Target {
  readonly file: string;
  readonly ifThere: "replace" | "number" | "fail";
}

export function targetOf(
  { out, force }: { readonly out?: string | undefined; readonly force?: boolean | undefined },
  kind: BundleKind,
  env: NodeJS.ProcessEnv,
): Target {
  const otherwise = out === undefined && kind !== "ca" ? "number" : "fail";
  return { file: placeOf(out, `${kind}.pem`, env), ifThere: force ? "replace" : otherwise };
}

/** The file to write now. @throws already_there */
export function fileFor({ file, ifThere }: Target, caution = ""): string {
  if (ifThere === "replace" || !existsSync(file)) return file;
  for (let number = 2; ifThere === "number" && number <= numberMax; number += 1) {
    const numbered = file.replace(/\.pem$/, `${String(number).padStart(2, "0")}.pem`);
    if (!existsSync(numbered)) return numbered;
  }
  throw failure("already_there", `${file} exists${caution}`);
}
