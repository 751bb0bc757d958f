/**
 * Generates the help from oclif's manifest. `lockd COMMAND --help` is the short page, and lists
 * rarely needed flags by name only; `lockd help COMMAND` explains them all, with variables and exit
 * codes. What all commands share is explained once, on pages of its own.
 */
import { helpFile, helpSubjects, manualFolder } from "../src/cli/help-page.ts";
import {
  globalFlagsOf,
  meaningOf,
  ownFlagsOf,
  spelling,
  usageLines,
  variableOf,
} from "./cli-docs/command-words.ts";
import { exitNotes } from "./cli-docs/exit-notes.ts";
import {
  type ManifestCommand,
  type ManifestFlag,
  topicDescription,
  typed,
} from "./cli-docs/manifest.ts";
import { guides, sortedByPurpose } from "./cli-docs/purposes.ts";
import { meaningsByCode } from "./error-docs.ts";

const helpWidth = 80;

type Row = readonly [term: string, text: string];

const byTerm = ([one]: Row, [other]: Row): number => (one < other ? -1 : 1);

function wrapped(text: string, first = "", indent = first.length): string[] {
  return filled(text.replaceAll("`", "").split(" "), first, indent);
}

/** @param end the suffix of each line that is continued on the next */
function filled(words: readonly string[], first: string, indent: number, end = ""): string[] {
  const lines: string[] = [];
  let line = first;
  let gap = "";
  for (const word of words) {
    if (gap !== "" && line.length + 1 + word.length + end.length > helpWidth) {
      lines.push(line + end);
      line = " ".repeat(indent);
      gap = "";
    }
    line += gap + word;
    gap = " ";
  }
  return [...lines, line];
}

/** Two columns. A term longer than `widthMax` gets its own line, to leave room for all texts. */
function table(rows: readonly Row[], widthMax = 24): string[] {
  const widths = rows.map(([term]) => term.length).filter((width) => width <= widthMax);
  const width = widths.length === 0 ? widthMax : Math.max(...widths);
  return rows.flatMap(([term, text]) =>
    term.length > width
      ? [`  ${term}`, ...wrapped(text, " ".repeat(width + 4))]
      : wrapped(text, `  ${term.padEnd(width)}  `),
  );
}

function section(title: string, lines: readonly string[]): string[] {
  return lines.length === 0 ? [] : [title.toUpperCase(), ...lines];
}

function page(...parts: readonly (readonly string[])[]): string {
  const shown = parts.filter((lines) => lines.length > 0);
  return `${shown.map((lines) => lines.join("\n")).join("\n\n")}\n`;
}

function flagTable(id: string, flags: readonly ManifestFlag[]): string[] {
  const rows = flags.map((flag): Row => {
    const { char, type, default: value, options } = flag;
    const isPlain = type === "boolean" || value === undefined || value === options?.[0];
    const text = meaningOf(id, flag) + (isPlain ? "" : `; default ${String(value)}`);
    return [(char === undefined ? "    " : "") + spelling(id, flag), text];
  });
  return table(rows);
}

/** The settings of a server that most operators come across. */
const everydaySettings = new Set([
  "store",
  "listen",
  "bootstrap",
  "bundle",
  "disable-mtls",
  "ha",
  "self",
  "join",
  "default-ttl",
  "max-ttl",
  "drain-grace",
  "metrics-listen",
  "log-level",
  "restored",
]);

/** Whether the short page only names a flag: few need it, or it is a second way to say a thing. */
function isRare({ id, args, flags }: ManifestCommand, flag: ManifestFlag): boolean {
  const { name, options, description = "" } = flag;
  if (id === "serve") return !everydaySettings.has(name);
  if (id === "index:rebuild" && /^(ha|s3|aws|azure)-/.test(name)) return true;
  if (name === "block") return flags.wait !== undefined && !flags.wait.hidden;
  if (name === "output") return options?.join() === "text,json";
  if (name === "yes") return /never prompts/.test(description);
  return name in args || ["implicit", "idempotency-key"].includes(name);
}

/** What both pages of a command begin with. */
function opening(command: ManifestCommand): string[][] {
  const { summary = "", description = "" } = command;
  const usage = usageLines(command).map((line) => `  ${line}`);
  const paragraphs = `${summary}. ${description}`.trim().split("\n");
  return [...paragraphs.map((text) => wrapped(text)), section("usage", usage)];
}

/**
 * A long example is continued after a backslash, so that it can be copied; a flag stays on the line
 * of its value.
 */
function examples({ examples: lines = [] }: ManifestCommand): string[] {
  const shown = lines.flatMap((line) => {
    if (line.length + 4 <= helpWidth) return `  $ ${line}`;
    const words = line.match(/(--?\w\S* (?!-))?('[^']*'|"[^"]*"|\S)+/g) ?? [];
    return filled(words, "  $ ", 6, " \\");
  });
  return section("examples", shown);
}

/** Arguments that the usage line does not explain well enough. */
function argumentTable({ args }: ManifestCommand): string[] {
  const documented = Object.values(args).filter(
    ({ name, description }) => description !== `the ${name}`,
  );
  return table(documented.map(({ name, description = "" }) => [name.toUpperCase(), description]));
}

function shortPage(command: ManifestCommand): string {
  const own = ownFlagsOf(command);
  const rare = own.filter((flag) => isRare(command, flag));
  const explained = own.filter((flag) => !rare.includes(flag));
  const names = rare.map(({ name, char }) => `${char ? `-${char}/` : ""}--${name}`).join(", ");
  const named = rare.length === 0 ? [] : wrapped(names, "  also ", 2);
  const words = command.id.replaceAll(":", " ");
  return page(
    ...opening(command),
    section("arguments", argumentTable(command)),
    section("flags", [...flagTable(command.id, explained), ...named]),
    examples(command),
    [`More: "lockd help ${words}". Global flags: "lockd help flags".`],
  );
}

function fullPage(command: ManifestCommand): string {
  const { id, aliases, hiddenAliases } = command;
  const own = ownFlagsOf(command);
  const variables = own.flatMap((flag): Row[] => {
    const variable = variableOf(flag);
    return variable === undefined ? [] : [[`--${flag.name}`, variable]];
  });
  const names = [...aliases, ...hiddenAliases].map(typed).join(", ");
  const [topic = ""] = id.split(":");
  const manual = [...(guides[topic] ?? []), `reference/cli/${topic}.md`];
  return page(
    ...opening(command),
    section("aliases", names === "" ? [] : wrapped(names, "  ")),
    section("arguments", argumentTable(command)),
    section("flags", flagTable(id, own)),
    examples(command),
    section("environment", table(variables)),
    section("exit codes", table(exitNotes(id).map(({ code, meaning }) => [`${code}`, meaning]))),
    section("learn more", [
      ...table([["lockd help flags", helpSubjects.flags.replace(/:.*/, "")]]),
      ...manual.map((file) => `  ${manualFolder}/${file}`),
    ]),
  );
}

/** A topic lists its commands, including those that it has only as aliases. */
function topicPage(topic: string, commands: readonly ManifestCommand[]): string {
  const rows = commands.flatMap(({ id, hiddenAliases, summary = "" }): Row[] => {
    const name = [id, ...hiddenAliases].find((one) => one.startsWith(`${topic}:`));
    return name === undefined ? [] : [[name.slice(topic.length + 1).replaceAll(":", " "), summary]];
  });
  return page(
    wrapped(`${topicDescription(topic)}.`),
    section("usage", [`  ${typed(topic)} COMMAND [FLAGS]`]),
    section("commands", table(rows.sort(byTerm))),
    [`More: "${typed(topic)} COMMAND --help".`],
  );
}

const beginning: readonly Row[] = [
  ["lockd run nightly -- ./backup.sh", "never twice at the same time"],
  ["lockd status nightly", "who holds the key"],
  ["lockd enqueue mail 'hello'", "a job for later"],
  ["lockd work mail -- ./send.sh", "run this for each job"],
  ["lockd dev", "try things out, with the dashboard"],
];

function programPage(commands: readonly ManifestCommand[]): string {
  const summaries = new Map(commands.map(({ id, summary }) => [id, summary]));
  const names = [...new Set(commands.map(({ id }) => id.replace(/:.*/, "")))];
  const width = Math.max(...names.map((name) => name.length));
  const aligned = (rows: readonly Row[]) => table(rows.map(([a, b]) => [a.padEnd(width), b]));
  const rowOf = (name: string): Row => [name, summaries.get(name) ?? topicDescription(name) ?? ""];
  const firstSteps = beginning.map(([line, about]): Row => [`$ ${line}`, `# ${about}`]);
  return page(
    ["Locks, JSON state and job queues for scripts and programs. No server needed."],
    section("usage", ["  lockd COMMAND [FLAGS]"]),
    ...sortedByPurpose(names).map(({ title, pages }) => section(title, aligned(pages.map(rowOf)))),
    section("help topics", aligned(Object.entries(helpSubjects))),
    section("examples", table(firstSteps, Infinity)),
    section("learn more", [
      '  "lockd COMMAND --help" explains a command, "lockd help TOPIC" a topic.',
      `  ${manualFolder}/guides/quickstart.md`,
    ]),
  );
}

/** Variables that have no equivalent flag. */
const otherVariables: readonly Row[] = [
  ["LOCKD_CONFIG_DIR", "folder of the config file, bundles and default store; default ~/.lockd"],
  ["LOCKD_CLIENT_CORRELATION_ID", "sent with every request, to find it in the server's log"],
  ["LOCKD_CLIENT_WIRE", "never: speak only HTTP to a server, no WebSocket"],
  ["NO_COLOR", "no colours and no bold"],
];

function environmentPage(commands: readonly ManifestCommand[]): string {
  // The settings of a server are too many for this page.
  const settings = commands.filter(({ id }) => id === "serve").flatMap(ownFlagsOf);
  const skipped = new Set(settings.map(variableOf));
  const flags = commands.flatMap((one) => [...globalFlagsOf(one), ...ownFlagsOf(one)]);
  const named = flags.flatMap((flag): Row[] => {
    const [variable] = variableOf(flag)?.split(",") ?? [];
    return variable === undefined || skipped.has(variable) ? [] : [[variable, `--${flag.name}`]];
  });
  const rows = [...new Map(named)].sort(byTerm);
  return page(
    wrapped(
      "A flag wins over its variable, and that over the config file. acquire, dequeue and " +
        "txn begin print some of them for eval; run and work set them for their command. " +
        'Each setting of a server has one as well: see "lockd help serve".',
    ),
    section("in place of flags", table(rows, Infinity)),
    section("others", table(otherVariables, Infinity)),
  );
}

function subjectPages(
  commands: readonly ManifestCommand[],
): Record<keyof typeof helpSubjects, string> {
  const globals = commands.slice(0, 1).flatMap(globalFlagsOf);
  return {
    flags: page(
      wrapped(
        "Every command takes these flags, also in front of its name. Without any, lockd uses " +
          "the store in ~/.lockd, unless a variable, a context or the config file names another " +
          "store or a server; --verbose says which.",
      ),
      section("global flags", flagTable("", globals)),
      ['Their variables: "lockd help environment".'],
    ),
    environment: environmentPage(commands),
    "exit-codes": page(
      wrapped(
        "run ends with the exit code of its command, and check with those of a monitoring " +
          'plugin. "lockd help COMMAND" says what the codes mean for that command.',
      ),
      section("exit codes", table(Object.entries(meaningsByCode))),
      [`Every error, and what to do about it: ${manualFolder}/reference/errors.md`],
    ),
  };
}

/** All pages, by their paths below the program root. */
export function helpPages(all: readonly ManifestCommand[]): Map<string, string> {
  const listed = all.filter(({ hidden }) => !hidden);
  const topics = listed.flatMap(({ id }) =>
    [...id.matchAll(/:/g)].map(({ index }) => id.slice(0, index)),
  );
  return new Map([
    ...all.map((one) => [helpFile(one.id), shortPage(one)] as const),
    ...all.map((one) => [helpFile(one.id, "full"), fullPage(one)] as const),
    ...[...new Set(topics)].map((id) => [helpFile(id), topicPage(id, listed)] as const),
    ...Object.entries(subjectPages(listed)).map(([id, text]) => [helpFile(id), text] as const),
    [helpFile(""), programPage(listed)],
  ]);
}
