/** Finds mutations and selectors that are valid, but probably do not do what was meant. */
import { isJsonObject } from "../../../api/json-text.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { amountAdvice, appendAdvice, unquoted } from "./mutation/lql-text.ts";
import type { Mutation } from "./mutation/mutation.ts";
import type { WrittenMutations } from "./mutation/parse-mutations.ts";
import { type Path, parsePath, printPath } from "./path.ts";
import { splitExpressions } from "./selector/clause-text.ts";
import { parseSelector } from "./selector/parse-selector.ts";
import { shown, termNames } from "./selector/selector.ts";

/** For each kind of mistake that was found, the warning about its first occurrence. */
export type Mistakes = ReadonlyMap<string, string>;

/** A selector's JSON, which need not be valid, and the texts that it was parsed from, if any. */
interface WrittenSelector {
  readonly selector: unknown;
  readonly texts: readonly string[];
}

type Report = (kind: string, warning: string) => void;

/** @example likelyMistakes({ selector: { or: [] }, texts: [] }).has("empty or") // true */
export function likelyMistakes(written: WrittenMutations | WrittenSelector): Mistakes {
  const mistakes = new Map<string, string>();
  const report: Report = (kind, warning) => mistakes.set(kind, mistakes.get(kind) ?? warning);
  if ("selector" in written) inSelector(written, report);
  else {
    const { mutations, values } = written;
    for (const [at, mutation] of mutations.entries()) inMutation(mutation, values[at], report);
  }
  return mistakes;
}

/** Nearly every name and value is one, and needs no further search. */
const plainWord = /^\w+$/;

type NameRules = readonly (readonly [pattern: RegExp, advice: string])[];

const anyName: NameRules = [
  [/\[(-?\d+|[-*])\]/, "an element is /tags/0, and all elements are /tags[]"],
  [/^(["']).*\1$/, "a name needs no quotes: /first name"],
];

const mutatedName: NameRules = [
  ...anyName,
  [/[ ;]$/, "separate mutations with a comma"],
  [/=/, 'quote a text that ends in ++ or --, as in /v="C++", and give rm: only a path'],
  [/^$/, "check for an empty variable in the path, and write ~1 for a slash in a name"],
];

/** For the name just before `=`. Elsewhere, a name such as `A+` is no sign of a mistake. */
const assignedName: NameRules = [
  [/^-$|\[\]\+$/, appendAdvice],
  [/(?<!^|\[\]|\+)[-+*]$/, "to add or subtract, write /n=+5 or /n=-5; nothing appends"],
  [/[:!<>]$/, "a mutation has no other operator than =, ++ and --"],
];

function inNames(path: Path, rules: NameRules, report: Report): void {
  for (const segment of path) {
    if (segment.kind !== "name" || plainWord.test(segment.name)) continue;
    const [pattern, advice] = rules.find(([form]) => form.test(segment.name)) ?? [];
    if (pattern === undefined) continue;
    report(`name ${pattern}`, `${shown(segment.name)} is read as the name of a field; ${advice}`);
  }
}

/** A further expression behind something that separates none, as in `/a=1;/b=2`. */
const furtherExpression = /[\s;&|]\/[\w/]{1,200}(!?[=<>]|\+\+)|\s(AND|OR) \//;

function inSeparators(text: string, report: Report): void {
  if (!furtherExpression.test(text)) return;
  const outsideQuotes = text.replace(/\\./g, "").replace(/"[^"]*"?|(?<!\w)'[^']*'?/g, "");
  if (!furtherExpression.test(outsideQuotes)) return;
  const advice = "separate expressions with a comma, or quote the value";
  report("separator", `no second expression is read in ${shown(text)}; ${advice}`);
}

/** Time zones and phone numbers, such as `+02:00` and `+1 555 0100`. */
const signedText = /^[+-]\d\d:\d\d$|^\+\d[-\d ()]{8,20}$/;

function inMutation(mutation: Mutation, value: string | undefined, report: Report): void {
  inNames(mutation.path, mutatedName, report);
  if (value === undefined) return;
  inNames(mutation.path.slice(-1), assignedName, report);
  if (mutation.kind !== "set" || plainWord.test(value)) return;
  const { path, json, malformedAmount } = mutation;
  const isBareSign = /^[+-]+$/.test(value);
  if (isBareSign || (malformedAmount !== undefined && !signedText.test(value))) {
    const result = `${printPath(path)} is set to the text ${shown(value)}, and nothing is added`;
    report(isBareSign ? "bare sign" : "amount", `${result}; ${amountAdvice}`);
  }
  if (/^\.\d+$/.test(value)) {
    const result = `${printPath(path)} is set to the text ${shown(value)}`;
    report("no leading digit", `${result}; write a number as 0.50, or quote the text`);
  }
  inSeparators(value, report);
  // Quotes are the only way to set a negative number.
  const text = /^["-]/.test(json) ? undefined : unquoted(value);
  if (text === undefined || text === String(JSON.parse(json))) return;
  report(
    "quoted number",
    `${printPath(path)}=${shown(text)} sets no text, and programs read ${JSON.parse(json)}; ` +
      "leave out the quotes if you mean that, or store the text with update or modify",
  );
}

function inSelector({ selector, texts }: WrittenSelector, report: Report): void {
  // The JSON does not say whether a value had quotes, which show that a text is meant.
  const isUnquoted = (form: RegExp): boolean => texts.some((text) => form.test(text));
  const hasBareNull = texts.length === 0 || isUnquoted(/=\s*null\b/i);
  const hasThreeEquals = isUnquoted(/===/);
  const visit = (node: unknown, isNegated: boolean): void => {
    if (!isJsonObject(node)) return;
    for (const term of termNames) {
      const clause = node[term];
      const { field, value } = isJsonObject(clause) ? clause : { field: clause, value: "" };
      if (typeof field !== "string") continue;
      inNames(parsePath(field) ?? [], anyName, report);
      if (term !== "eq") continue;
      if (hasBareNull && /^null$/i.test(`${value}`)) {
        report(isNegated ? "!=null" : "=null", nullWarning(field, value));
      }
      if (hasThreeEquals && `${value}`.startsWith("=")) {
        report("===", '=== looks for a text that begins with "="; write =, or quote that text');
      }
    }
    if (Array.isArray(node.or) && node.or.length === 0) {
      report("empty or", 'an empty "or" excludes no key; leave it out if you mean that');
    }
    for (const child of [node.and, node.or].flat()) visit(child, isNegated);
    visit(node.not, !isNegated);
  };
  // The query itself refuses what cannot be read here, with a better message.
  orUndefined(() => visit(selector, false));
  for (const { text } of orUndefined(() => splitExpressions(texts.join("\n"))) ?? []) {
    if (text.startsWith("/")) inSeparators(text, report);
  }
  if (texts.length > 1 && texts.filter(hasAlternatives).length > 1) {
    report(
      "alternatives",
      "the or. clauses of all selectors form one list, of which only one must hold; " +
        "put them in one argument if you mean that, or else begin those of the first " +
        "with and.0.or. and those of the second with and.1.or.",
    );
  }
}

function nullWarning(field: string, value: unknown): string {
  const silent = value === null ? 'value: ""' : `in{f=${field},a=${value}}`;
  return (
    `${field} is compared with the text "${value ?? ""}", not with null; write exists{${field}} ` +
    `for a value, not.exists{${field}} for null or none, or ${silent} for that text`
  );
}

function hasAlternatives(text: string): boolean {
  return (orUndefined(() => parseSelector(text))?.or?.length ?? 0) > 1;
}
