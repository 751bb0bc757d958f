/** Renders the documentation of one command. */
import { meaningsByCode } from "../error-docs.ts";
import { meaningOf, ownFlagsOf, spelling, usageLines, variableOf } from "./command-words.ts";
import { exitNotes } from "./exit-notes.ts";
import { type ManifestCommand, type ManifestFlag, typed } from "./manifest.ts";

function cell(text: string): string {
  return text.replaceAll("|", "\\|").replaceAll("\n", " ").replaceAll("<", "&lt;");
}

function flagText(id: string, flag: ManifestFlag): string {
  const variable = variableOf(flag);
  const parts = [
    meaningOf(id, flag),
    ...(flag.exclusive ?? []).map((other) => `not with \`--${other}\``),
    ...(variable === undefined ? [] : [`variable \`${variable}\``]),
  ];
  return cell(parts.join("; "));
}

/** Booleans default to off, which is not shown. */
function defaultText({ type, default: value }: ManifestFlag): string {
  if (value === undefined || (type === "boolean" && value !== true)) return "";
  return type === "boolean" ? "on" : `\`${cell(String(value))}\``;
}

/** A table of flags; nothing when there are none. */
export function flagTable(id: string, flags: readonly ManifestFlag[]): string[] {
  if (flags.length === 0) return [];
  const rows = flags.map(
    (flag) => `| \`${cell(spelling(id, flag))}\` | ${flagText(id, flag)} | ${defaultText(flag)} |`,
  );
  return ["| flag | meaning | default |", "|---|---|---|", ...rows, ""];
}

function argumentLines({ args }: ManifestCommand): string[] {
  const lines = Object.values(args).map(
    ({ name, description = "" }) => `- \`${name.toUpperCase()}\`: ${description}`,
  );
  return lines.length === 0 ? [] : [...lines, ""];
}

function aliasLines({ aliases, hiddenAliases }: ManifestCommand): string[] {
  const all = [...aliases, ...hiddenAliases].map((alias) => `\`${typed(alias)}\``);
  return all.length === 0 ? [] : [`Also ${all.join(", ")}.`, ""];
}

function jsonLines(form: string | undefined, level: string): string[] {
  if (form === undefined) return [];
  return [`${level} As JSON`, "", "```json", ...form.split("\n"), "```", ""];
}

/** A code that means what the page of errors says is only named. */
function exitCodeLines(id: string, level: string): string[] {
  const { own = [], general = [] } = Object.groupBy(exitNotes(id), ({ code, meaning }) =>
    meaning === meaningsByCode[code] ? "general" : "own",
  );
  const rows = own.map(({ code, meaning }) => `| ${code} | ${cell(meaning)} |`);
  const codes = general.map(({ code }) => code).join(", ");
  return [
    `${level} Exit codes`,
    "",
    ...(own.length === 0 ? [] : ["| code | meaning |", "|---|---|", ...rows, ""]),
    ...(general.length === 0 ? [] : [`[General codes](../errors.md#exit-codes): ${codes}.`, ""]),
  ];
}

/** Everything about a command below its heading; `level` is the heading's own. */
export function commandPart(
  command: ManifestCommand,
  options: { readonly level: "#" | "##"; readonly jsonForm: string | undefined },
): string[] {
  const { summary = "", description, examples = [] } = command;
  const below = `${options.level}#`;
  return [
    `${options.level} ${typed(command.id)}`,
    "",
    `${summary}.`,
    "",
    ...(description === undefined ? [] : [description, ""]),
    "```text",
    ...usageLines(command),
    "```",
    "",
    ...argumentLines(command),
    ...aliasLines(command),
    ...(examples.length === 0 ? [] : ["```sh", ...examples, "```", ""]),
    ...flagTable(command.id, ownFlagsOf(command)),
    ...jsonLines(options.jsonForm, below),
    ...exitCodeLines(command.id, below),
  ];
}
