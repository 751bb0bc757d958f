/** What a command says about its store on stderr. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { homeDirectory } from "../../platform/home-directory.ts";
import { plainText } from "../../platform/text.ts";
import { note } from "../output/output.ts";

const noted = new Set<string>();

/** Says each text once, however often the store is opened. */
export function noteOnce(text: string, isWarning = false): void {
  if (!noted.has(text)) note(`${isWarning ? "warning" : "note"}: ${plainText(text)}`);
  noted.add(text);
}

/** Why the store in the home directory may not be the one that the user has in mind. */
export function doubtAboutHome(env: NodeJS.ProcessEnv): string | undefined {
  const home = env.LOCKD_CONFIG_DIR ? undefined : homeDirectory(env);
  if (home === undefined) return undefined;
  const store = storeIn(home);
  if (!existsSync(home)) return `the home ${home} does not exist, so ${store} is a new store`;
  const caller = env.SUDO_UID ? env.SUDO_HOME || homeOf(env.SUDO_UID) : undefined;
  if (caller === undefined || storeIn(caller) === store) return undefined;
  if (existsSync(store) && !existsSync(storeIn(caller))) return undefined;
  const others = `whose locks do not exclude those of ${env.SUDO_USER ?? "the caller"}`;
  return `under sudo the store is ${store}, ${others} in ${storeIn(caller)}; choose with --store`;
}

function storeIn(home: string): string {
  return path.join(home, ".lockd", "store");
}

/** For sudo before 1.9.16, which does not set SUDO_HOME. */
function homeOf(uid: string): string | undefined {
  const lines = orUndefined(() => readFileSync("/etc/passwd", "utf8").split("\n")) ?? [];
  return lines.map((line) => line.split(":")).find((fields) => fields[2] === uid)?.[5];
}
