/** Finds the help pages, which the build writes in advance (scripts/help-pages.ts). */
import { existsSync, fstatSync, readFileSync } from "node:fs";
import path from "node:path";

/** Pages that are about no command: `lockd help flags`. */
export const helpSubjects = {
  flags: "Flags that every command has: which store or server, timeouts",
  environment: "Variables that lockd reads",
  "exit-codes": "What each exit code means",
} as const;

/** Stands in a page for the folder of the manual, which depends on where lockd is installed. */
export const manualFolder = "<docs>";

/**
 * A page's path below the program root; one file each, so that help reads only one.
 * @param id of a command, a topic or a subject; empty for the whole program
 * @param depth `lockd help COMMAND` shows the full page, `--help` the short one
 */
export function helpFile(id: string, depth: "short" | "full" = "short"): string {
  const name = path.join("dist", "help", ...(id === "" ? ["lockd"] : id.split(":")));
  return depth === "full" ? `${name}.full.txt` : `${name}.txt`;
}

/** The text of a page. Only commands have a full page besides the short one. */
export function helpPage(root: string, id: string, depth: "short" | "full" = "short"): string {
  const wanted = path.join(root, helpFile(id, depth));
  const file = existsSync(wanted) ? wanted : path.join(root, helpFile(id));
  return readFileSync(file, "utf8").replaceAll(manualFolder, () => path.join(root, "docs"));
}

/** Makes the headings bold, if the page goes to a terminal that wants styles. */
export function styledFor(descriptor: number, page: string, env: NodeJS.ProcessEnv): string {
  const isPlain = Boolean(env.NO_COLOR) || (env.TERM ?? "dumb") === "dumb";
  // Asking `node:tty` would load the whole network stack.
  if (isPlain || !fstatSync(descriptor).isCharacterDevice()) return page;
  return page.replace(/^[A-Z][A-Z ,]+$/gm, "\x1b[1m$&\x1b[22m");
}
