/** The user's home and config directories, and the expansion of `~` in paths. */
import { accessSync, constants, existsSync, readFileSync } from "node:fs";
import { userInfo } from "node:os";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { refuseSecret } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";

type Variables = Readonly<Record<string, string | undefined>>;

/**
 * The home directory: `HOME`, or the user's passwd entry if `HOME` is unusable. It is unusable when
 * it is unset, empty, relative or `/`, as in containers and under init, or when the user may not
 * enter it, as after `su -m`. Undefined if there is neither.
 * @param inside the path that the caller will look for in the home directory
 */
export function homeDirectory(
  { HOME: home = "" }: Variables,
  inside = "/.lockd",
): string | undefined {
  if (!path.isAbsolute(home)) return passwdHome();
  // With `HOME=/`, an existing store there must stay in use.
  const isNone = home === "/" ? !existsSync(inside) : isClosed(home);
  return (isNone ? passwdHome() : undefined) ?? home;
}

export function passwdHome(): string | undefined {
  const home = orUndefined(() => userInfo().homedir) ?? "";
  return path.isAbsolute(home) ? home : undefined;
}

/** True if this user may not enter the directory. */
export function isClosed(directory: string): boolean {
  try {
    accessSync(directory, constants.X_OK);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EACCES";
  }
}

/** Directory of configuration, certificates and the default store; undefined without a home. */
export function knownConfigDirectory(env: NodeJS.ProcessEnv): string | undefined {
  const configured = env.LOCKD_CONFIG_DIR;
  if (configured !== undefined && configured !== "")
    return path.resolve(expandHome(configured, env));
  const home = homeDirectory(env);
  return home === undefined ? undefined : path.join(home, ".lockd");
}

/** The default path of the server bundle; undefined without a home directory. */
export function defaultServerBundle(env: NodeJS.ProcessEnv): string | undefined {
  const directory = knownConfigDirectory(env);
  return directory && path.join(directory, "server.pem");
}

/** @throws UsageError when the user has no home directory */
export function configDirectory(env: NodeJS.ProcessEnv): string {
  return requireHome(knownConfigDirectory(env));
}

function requireHome(directory: string | undefined): string {
  if (directory !== undefined) return directory;
  throw new UsageError(
    "this user has no home directory: name a store with --store, or set HOME or " +
      "LOCKD_CONFIG_DIR; choose the store that the others use, because another has other locks",
  );
}

/** The home directory at the start of a path, as config files and systemd units leave it. */
const homeWord = /^(~|\$HOME|\$\{HOME\})(?=[/?]|$)/;

/**
 * Expands a leading `~` or `$HOME`.
 * @throws UsageError when the user has no home directory, and for `~user` or another variable
 */
export function expandHome(text: string, env: NodeJS.ProcessEnv): string {
  refuseSecret(text);
  const [word] = /^(~[\w.-]+|\$\w+|\$\{\w+\})(?=\/)/.exec(text) ?? [];
  // A directory that is literally named `~user` or `$VAR` may already hold data, and stays in use.
  if (word !== undefined && existsSync(word)) return text;
  if (homeWord.test(text)) return text.replace(homeWord, () => homeOf(text, env));
  if (word === undefined) return text;
  // Unexpanded, the path would be relative, and so differ with the working directory.
  throw new UsageError(`no shell has expanded ${word} in ${text}; write the whole path`);
}

/** Expands the `~` in `disk://~/store`, which shells leave alone, and `$HOME` there. */
export function expandStoreUrl(url: string, env: NodeJS.ProcessEnv): string {
  const [, scheme = "", rest = ""] = /^\s*(disk:\/\/)(.*)$/is.exec(url) ?? [];
  if (!homeWord.test(rest)) return url;
  return scheme + rest.replace(homeWord, () => pathToFileURL(homeOf(rest, env)).pathname);
}

/** The home directory that the first word of `text` stands for. */
function homeOf(text: string, env: NodeJS.ProcessEnv): string {
  const inside = text.replace(homeWord, "").replace(/\?.*/s, "");
  return requireHome(homeDirectory(env, inside || undefined));
}

/** A warning if the default store is probably not the one that the user means, as under sudo. */
export function homeStoreWarning(env: NodeJS.ProcessEnv): string | undefined {
  const home = env.LOCKD_CONFIG_DIR ? undefined : homeDirectory(env);
  if (home === undefined) return undefined;
  const store = storeIn(home);
  if (!existsSync(home)) return `the home ${home} does not exist, so ${store} is a new store`;
  const caller = env.SUDO_UID ? env.SUDO_HOME || homeOfUser(env.SUDO_UID) : undefined;
  if (caller === undefined || storeIn(caller) === store) return undefined;
  if (existsSync(store) && !existsSync(storeIn(caller))) return undefined;
  const others = `whose locks do not exclude those of ${env.SUDO_USER ?? "the caller"}`;
  return `under sudo the store is ${store}, ${others} in ${storeIn(caller)}; choose with --store`;
}

function storeIn(home: string): string {
  return path.join(home, ".lockd", "store");
}

/** For sudo before 1.9.16, which does not set SUDO_HOME. */
function homeOfUser(uid: string): string | undefined {
  const lines = orUndefined(() => readFileSync("/etc/passwd", "utf8").split("\n")) ?? [];
  return lines.map((line) => line.split(":")).find((fields) => fields[2] === uid)?.[5];
}
