import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import type { Command } from "@oclif/core";
import { exitCodes } from "../api/error-registry.ts";

const pageWidth = 100;

/** Directory of the help pages that the build renders in advance. */
const builtPages = path.join("dist", "help");

/** Path of a prebuilt page, relative to the program root; one file each, so help reads only one. */
export function helpFile(id: string): string {
  return `${path.join(builtPages, ...(id === "" ? ["lockd"] : id.split(":")))}.txt`;
}

/** The getting-started section of the top-level help. */
const beginning = `BEGIN WITH
  $ lockd run nightly -- ./backup.sh   run a command that never overlaps with itself
  $ lockd status nightly               see who holds a key
  $ lockd dev                          try things out in memory, with the dashboard
  $ lockd COMMAND --help               what a command does, with examples

  docs/quickstart.md: all of it in five minutes. Nothing has to be set up first.`;

/** The help of a command, a topic, or (for the empty id) the whole program. */
export async function helpPage(root: string, id: string): Promise<string> {
  const file = path.join(root, helpFile(id));
  if (existsSync(file)) return readFileSync(file, "utf8");
  return renderedHelp(root, id);
}

/** Renders a page with oclif. */
export async function renderedHelp(root: string, id: string): Promise<string> {
  const { Config, Help } = await import("@oclif/core");
  const lines: string[] = [];
  class CapturedHelp extends Help {
    protected override log(...parts: string[]): void {
      lines.push(parts.join(" "));
    }
  }
  const config = await Config.load({ root });
  const help = new CapturedHelp(config, { stripAnsi: true, maxWidth: pageWidth });
  await help.showHelp(id === "" ? [] : [id]);
  const command = config.findCommand(id);
  // This section names the build machine's platform; `lockd version` shows what is running.
  const page = lines
    .join("\n")
    .replace(/VERSION\n.*\n\n/, "")
    // Hidden to avoid confusion with `completion`, which also completes live names.
    .replace(/^ +autocomplete .*\n/m, "")
    // `set` is a command; oclif also lists it as a topic because of `namespace set`.
    .replace(/(\nTOPICS\n(?: .*\n)*?) +set .*\n/, "$1")
    .trimEnd();
  const sections = id === "" ? [beginning] : [];
  if (command !== undefined) sections.push(exitCodeSection(id), environmentSection(command));
  return `${[page, ...sections].join("\n\n")}\n`;
}

/** Variables that apply to every command. */
const everywhere = ["LOCKD_CONFIG_DIR", "LOCKD_CLIENT_CORRELATION_ID"];

function environmentSection({ flags }: Command.Loadable): string {
  const named = Object.values(flags).flatMap(({ env, description = "" }) => [
    ...(env === undefined ? [] : [env]),
    ...[...description.matchAll(/\[env: ([A-Z_]+)/g)].map(([, name = ""]) => name),
  ]);
  return section("ENVIRONMENT", [...new Set([...named, ...everywhere])].sort().join(" "));
}

function exitCodeSection(id: string): string {
  const probes = "0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN";
  const codes = Object.entries(exitCodes).map(([name, code]) => {
    const words = name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
    return `${code} ${words}`;
  });
  const text = id.startsWith("check:") ? probes : codes.join(", ");
  return section("EXIT CODES", `${text} (docs/errors.md)`);
}

/** Wraps the text to the page width, indented like oclif's sections. */
function section(title: string, text: string): string {
  const lines = [title];
  let line = " ";
  for (const word of text.split(" ")) {
    if (line.length + word.length + 1 > pageWidth) {
      lines.push(line);
      line = " ";
    }
    line += ` ${word}`;
  }
  return [...lines, line].join("\n");
}
