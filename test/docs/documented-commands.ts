/** Extracts lockd command lines from the docs and checks them. */
import path from "node:path";
import { readManifest } from "../../scripts/cli-docs/manifest.ts";
import { helpSubjects } from "../../src/cli/help-page.ts";
import { arrangeWords } from "../../src/cli/launch.ts";
import { readProgram } from "../../src/cli/program.ts";

const program = readProgram(path.join(import.meta.dirname, "../.."));

const manifest = new Map(
  readManifest().flatMap((command) =>
    [command.id, ...command.aliases, ...command.hiddenAliases].map((id) => [id, command] as const),
  ),
);

/** Flags that oclif and the launcher handle themselves. */
const builtIn = new Set(["--help", "-h", "--version"]);

/** Contents of the shell blocks of a page. */
export function shellBlocks(page: string): string[] {
  return [...page.matchAll(/```sh\n((?:(?! *```).*\n)*) *```/g)].map(([, block = ""]) => block);
}

/** Commands mentioned in prose, such as `lockd run`, except those with an ellipsis. */
export function namedCommands(page: string): string[] {
  const prose = page.replace(/```[\s\S]*?```/g, "");
  const named = [...prose.matchAll(/`(lockd [a-z-][^`]*)`/g)].map(([, text = ""]) => text);
  return named.filter((text) => !text.includes("…") && !text.includes("..."));
}

/** Words of a simple command, up to `|`, `;`, `)`, `&`, `>`, a comment or the end of the line. */
function wordsFrom(text: string): string[] {
  const words: string[] = [];
  const token =
    /\s*(?:('[^'\n]*'|"(?:\\.|[^"\\\n])*"|\\.|[^\s'"|;)&<>#\\]|(?<=\S)#)+|[|;)&<>#'"\n])/y;
  for (let found = token.exec(text); found !== null; found = token.exec(text)) {
    const line = found[0].match(/^[ \t]*\n/);
    const word = found[0].trim();
    if (line !== null || /^[|;)&<>#'"]$/.test(word) || word === "--") break;
    words.push(word.replace(/^['"]|['"]$/g, ""));
  }
  return words;
}

/** The arguments of every `lockd ...` in a block. A backslash continues a line. */
export function lockdCommands(block: string): string[][] {
  const text = block.replaceAll("\\\n", " ");
  return [...text.matchAll(/(?<![\w./-])lockd(?= +[a-z-])/g)].flatMap(({ index }) => {
    const lineStart = text.lastIndexOf("\n", index) + 1;
    const before = text.slice(lineStart, index);
    if (/(^|\s)#/.test(before) || /(alias|npm) /.test(before)) return [];
    return [wordsFrom(text.slice(index + "lockd".length))];
  });
}

/** `lockd txn`, `lockd --help`, `lockd help watch`, and placeholders: `lockd client COMMAND`. */
function isTopicOrHelp(words: readonly string[]): boolean {
  const named = words.filter((word) => !builtIn.has(word) && word !== "help" && word !== "client");
  if (named.length === 0 || /^[A-Z]+$/.test(named[0] ?? "")) return true;
  const id = named.join(":");
  if (words[0] === "help" && id in helpSubjects) return true;
  return [...manifest.keys()].some((known) => known.startsWith(`${id}:`) || known === id);
}

/** The words as the launcher arranges them, with the command they name. */
function resolveCommand(words: readonly string[]) {
  const found = arrangeWords(words, program);
  return { words: found.words, named: found.id, command: manifest.get(found.id ?? "") };
}

/** The id of the command that a command line runs, whichever way it is spelled. */
export function commandIdOf(line: readonly string[]): string | undefined {
  return resolveCommand(line).command?.id;
}

/** Why this is not a valid lockd command line; undefined when it is. */
export function faultOf(line: readonly string[]): string | undefined {
  const { words, named, command } = resolveCommand(line);
  if (named === undefined && isTopicOrHelp(words)) return undefined;
  if (command === undefined) return `there is no command ${line.join(" ")}`;
  const flags = Object.values(command.flags);
  for (const word of words) {
    if (!/^-{1,2}[a-zA-Z]/.test(word) || builtIn.has(word)) continue;
    const name = word.replace(/=.*$/, "");
    const known = flags.some(
      (flag) =>
        name === `--${flag.name}` ||
        (flag.allowNo === true && name === `--no-${flag.name}`) ||
        (flag.char !== undefined && name === `-${flag.char}`),
    );
    if (!known) return `lockd ${command.id.replaceAll(":", " ")} has no flag ${name}`;
  }
  return undefined;
}
