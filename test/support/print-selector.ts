/** Checked selectors as text: any selector that a test makes up can go through the parser. */
import { literalText } from "../../src/features/query/lql/selector/clause-text.ts";
import type {
  CheckedSelector,
  Clause,
  InClause,
  SelectorNode,
  TermName,
  TextClause,
} from "../../src/features/query/lql/selector/selector.ts";

/**
 * The text form of a selector, in one canonical spelling: printing what a print parses to gives the
 * same text again. "" matches everything.
 */
export function printSelector({ root }: CheckedSelector): string {
  const node = writable(root);
  if (node.kind === "all") return "";
  const expressions: string[] = [];
  if (node.kind === "and" || node.kind === "or") {
    for (const [i, child] of node.nodes.entries()) {
      // Without a link, "and" is implied; without an index, the next slot is taken: this one.
      const link = node.kind === "or" ? "or." : "";
      addExpressions(expressions, child, isSingle(child) ? link : `${node.kind}.${i}.`);
    }
  } else {
    addExpressions(expressions, node, isSingle(node) ? "" : "and.0.");
  }
  return expressions.join(",");
}

/** True when a node is one clause behind any number of `not`: one expression without slots. */
function isSingle(node: SelectorNode): boolean {
  let inner = node;
  while (inner.kind === "not") inner = inner.node;
  return inner.kind !== "and" && inner.kind !== "or";
}

function addExpressions(expressions: string[], node: SelectorNode, prefix: string): void {
  switch (node.kind) {
    case "all":
      // True for every object, which is all that a selector with another clause can match.
      expressions.push(`${prefix}exists{/}`);
      return;
    case "and":
    case "or":
      for (const [i, child] of node.nodes.entries()) {
        addExpressions(expressions, child, `${prefix}${node.kind}.${i}.`);
      }
      return;
    case "not":
      addExpressions(expressions, node.node, `${prefix}not.`);
      return;
    default:
      expressions.push(printClause(node, prefix));
  }
}

/** The node with its lists rewritten so that the text form can hold them. */
function writable(node: SelectorNode): SelectorNode {
  switch (node.kind) {
    case "and":
    case "or": {
      const nodes = node.nodes.flatMap((child) => {
        const inner = writable(child);
        return inner.kind === node.kind ? inner.nodes : [inner];
      });
      return { kind: node.kind, nodes };
    }
    case "not":
      return { kind: "not", node: writable(node.node) };
    case "in":
      return node.any.every(fitsList) ? node : splitIn(node, node.any);
    case "contains":
      return node.any === undefined || node.any.every(fitsList) ? node : splitAny(node, node.any);
    default:
      return node;
  }
}

/** `a|b` lists are cut at the bar and trimmed. */
function fitsList(item: string): boolean {
  return !item.includes("|") && item.trim() === item;
}

/** `eq` says the same of such a text: it is no number, no boolean and no time. */
function splitIn(clause: InClause, any: readonly string[]): SelectorNode {
  const { field, path } = clause;
  const fitting = any.filter(fitsList);
  // The root has no text, so that nothing is in the list, whatever it holds; eq is not allowed.
  if (path.length === 0) return { ...clause, any: ["-"] };
  const others = any.filter((item) => !fitsList(item));
  return alternatives(fitting.length === 0 ? undefined : { ...clause, any: fitting }, [
    ...others.map((value): Clause => ({ kind: "eq", field, path, value })),
  ]);
}

function splitAny(clause: TextClause, any: readonly string[]): SelectorNode {
  const fitting = any.filter(fitsList);
  const others = any.filter((item) => !fitsList(item));
  return alternatives(fitting.length === 0 ? undefined : { ...clause, any: fitting }, [
    ...others.map((value): Clause => ({ ...clause, any: undefined, value })),
  ]);
}

function alternatives(first: Clause | undefined, others: readonly Clause[]): SelectorNode {
  const nodes = first === undefined ? others : [first, ...others];
  const [single] = nodes;
  return nodes.length === 1 && single !== undefined ? single : { kind: "or", nodes };
}

const shortPath = /^\/[A-Za-z0-9_/.*[\]~-]*$/;
const shortValue = /^[A-Za-z0-9_.:+/-]+$/;
const signs = { gte: ">=", gt: ">", lte: "<=", lt: "<" } as const;

/** The expression of one clause behind a prefix such as `and.0.not.`. */
function printClause(clause: Clause, prefix: string): string {
  return shorthand(clause, prefix) ?? `${prefix}${termOf(clause)}{${body(clause)}}`;
}

function shorthand(clause: Clause, prefix: string): string | undefined {
  if (!shortPath.test(clause.field)) return undefined;
  if (clause.kind === "eq" && clause.value !== undefined) {
    if (prefix === "") return `${clause.field}=${printValue(clause.value)}`;
    if (prefix === "not.") return `${clause.field}!=${printValue(clause.value)}`;
  }
  const [bound, other] = clause.kind === "range" ? clause.bounds : [];
  if (bound === undefined || other !== undefined || prefix !== "") return undefined;
  return `${clause.field}${signs[bound.operator]}${bound.text}`;
}

function body(clause: Clause): string {
  const field = shortPath.test(clause.field) ? clause.field : quoted(clause.field);
  if (clause.kind === "exists") return field;
  const fields = [`field=${field}`];
  switch (clause.kind) {
    case "eq":
      if (clause.value !== undefined) fields.push(`value=${printValue(clause.value)}`);
      break;
    case "in":
      fields.push(`any=${printList(clause.any)}`);
      break;
    case "contains":
    case "prefix":
      if (clause.value !== undefined) fields.push(`value=${printValue(clause.value)}`);
      if (clause.any !== undefined) fields.push(`any=${printList(clause.any)}`);
      break;
    case "range":
      fields.push(...clause.bounds.map(({ operator, text }) => `${operator}=${text}`));
      break;
    case "date":
      fields.push(...clause.comparators.map(({ operator, text }) => `${operator}=${text}`));
      break;
  }
  return fields.join(",");
}

/** Unquoted only where reading it gives the same text again. */
function printValue(value: string): string {
  const plain = shortValue.test(value) && literalText({ text: value, quoted: false }) === value;
  return plain ? value : quoted(value);
}

function printList(items: readonly string[]): string {
  const plain = items.every((item) => printValue(item) === item);
  return plain ? items.join("|") : quoted(items.join("|"));
}

function quoted(text: string): string {
  return `"${text.replace(/["\\]/g, "\\$&")}"`;
}

/** The term a clause is written as. */
function termOf(clause: Clause): TermName {
  if (clause.kind === "contains") return clause.ignoreCase ? "icontains" : "contains";
  if (clause.kind === "prefix") return clause.ignoreCase ? "iprefix" : "prefix";
  return clause.kind;
}
