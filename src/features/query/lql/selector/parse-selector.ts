import type { LqlSyntaxError } from "../../../../api/errors.ts";
import { canonicalNumber } from "../../platform/json/decimal.ts";
import { clauseHead } from "../mutation/lql-text.ts";
import { parseTemporal } from "../temporal.ts";
import { checkClause } from "./check-selector.ts";
import {
  boundJson,
  type Expression,
  type Literal,
  literalOf,
  literalText,
  quoteEnd,
  readClauseBody,
  splitExpressions,
  syntaxError,
  type TermText,
} from "./clause-text.ts";
import {
  type AddressedClause,
  type ClauseAddress,
  combineClauses,
  readAddress,
} from "./node-draft.ts";
import {
  type OrderOperator,
  type Selector,
  SelectorFault,
  selectorClausesMax,
  selectorTextLengthMax,
  shown,
  startsAddress,
} from "./selector.ts";

export interface ParseOptions {
  /** How to join expressions that have no `and.` or `or.` prefix. Default: `and`. */
  readonly mode?: "and" | "or";
}

const matchAll = new Set(["{}", ".", "/"]);
const noMembers: TermText["memberAt"] = new Map();

const joinAdvice =
  "AND, OR, && and || do not join clauses; write /a=1,/b=2 for both, " +
  "or.eq{f=/a,v=1},or.eq{f=/b,v=2} for either, or quotes around such a text";

/** Parses selector text into its JSON form; `{}` matches everything. @throws LqlSyntaxError */
export function parseSelector(text: string, options: ParseOptions = {}): Selector {
  if (text.length > selectorTextLengthMax) {
    throw syntaxError(`a selector has at most ${selectorTextLengthMax} characters`, 0);
  }
  const clauses = splitExpressions(text)
    .filter((expression) => !matchAll.has(expression.text))
    .map(readExpression);
  if (clauses.length > selectorClausesMax) {
    throw syntaxError(`a selector has at most ${selectorClausesMax} clauses`, 0);
  }
  return combineClauses(clauses, options.mode ?? "and", (fault, { at }) => {
    throw asSyntaxError(fault, at);
  });
}

function asSyntaxError(fault: unknown, at: number): LqlSyntaxError {
  if (fault instanceof SelectorFault) return syntaxError(fault.message, at);
  throw fault;
}

function readExpression(expression: Expression): AddressedClause {
  const { text, at } = expression;
  if (text.startsWith("/")) return checked(readShorthand(text, at), noMembers);
  const address = readHead(expression);
  const bodyAt = at + expression.open + 1;
  const body = text.slice(expression.open + 1, expression.close);
  const { json, memberAt } = readClauseBody(address.term, body, bodyAt);
  return checked({ address, json, at }, memberAt);
}

function readHead({ text, at, open, close }: Expression): ClauseAddress {
  if (open === -1) throw noClause(text, at);
  if (open === 0) throw syntaxError("this selector is read as LQL, not JSON; write /a=1,/b=2", at);
  if (close !== text.length - 1) {
    throw syntaxError('a comma or a newline must follow "}"', at + close + 1);
  }
  try {
    return readAddress(text.slice(0, open).trimEnd());
  } catch (error) {
    throw asSyntaxError(error, at);
  }
}

function noClause(text: string, at: number): LqlSyntaxError {
  if (/^(AND|OR|&&|\|\|)\s/i.test(text)) return syntaxError(joinAdvice, at);
  const first = (text.split(".")[0] ?? "").toLowerCase();
  if (startsAddress(first)) {
    return syntaxError(`${shown(text)} has no body in braces: eq{field=/a,value=b}`, at);
  }
  const form = /[=<>]/.test(text) ? `/${text}` : "/path=value or eq{field=/path,value=...}";
  return syntaxError(`${shown(text)} is not a clause; paths begin with "/": ${form}`, at);
}

/** Validates a clause as for the JSON form, but reports errors by position in the text. */
function checked(clause: AddressedClause, memberAt: TermText["memberAt"]): AddressedClause {
  try {
    checkClause(clause.address.term, clause.json);
    return clause;
  } catch (error) {
    const member = error instanceof SelectorFault ? error.member : undefined;
    const at = member === undefined ? undefined : memberAt.get(member);
    throw asSyntaxError(error, at ?? clause.at);
  }
}

const orders: Readonly<Record<string, OrderOperator>> = {
  ">": "gt",
  ">=": "gte",
  "<": "lt",
  "<=": "lte",
};

/**
 * Parses a shorthand such as `/n>=10` that begins at offset `at`.
 * @throws LqlSyntaxError
 */
function readShorthand(text: string, at: number): AddressedClause {
  const { operatorAt, operator } = findOperator(text, at);
  const field = text.slice(0, operatorAt).trim();
  if (/["'{}]/.test(field)) {
    const form = 'eq{field="/a b",value=1}';
    throw syntaxError(`a path with quotes or braces needs the brace form: ${form}`, at);
  }
  const rest = text.slice(operatorAt + operator.length);
  const written = rest.trim();
  const valueAt = at + operatorAt + operator.length + rest.length - rest.trimStart().length;
  if (written === "") {
    const form = `${field}${operator}""`;
    throw syntaxError(`${shown(text)} has no value; the empty text is ${form}`, valueAt);
  }
  const literal = literalOf(written);
  if (!literal?.quoted) refuseForeignOperators(operator + rest, at + operatorAt);
  if (literal === undefined) {
    const behind = valueAt + quoteEnd(written, 0) + 1;
    throw syntaxError("nothing may follow a quoted value but a comma or a newline", behind);
  }
  const order = orders[operator];
  if (order === undefined) {
    const links: ClauseAddress["links"] = operator === "!=" ? [{ kind: "not" }] : [];
    return { address: { links, term: "eq" }, json: { field, value: literalText(literal) }, at };
  }
  const json = { field, [order]: readBound(literal, operator, valueAt) };
  return { address: { links: [], term: "range" }, json, at };
}

/** A further clause after `and`, `or`, `&&` or `||`. The bounds keep the search linear. */
const joinedClause = new RegExp(
  String.raw`(\s(and|or)[\s(]|&&|\|\|)([\s(!]|not\s){0,40}` +
    String.raw`(/[^\s=<>]{1,200} *!?[=<>]|${clauseHead})`,
  "i",
);

/** These words are rare in prose, so the path after them may lack its slash or contain blanks. */
const joinedComparison = new RegExp(
  String.raw`\s(AND|OR|&&|\|\|) +(NOT +)?\(*[\w./]+( *!?[=<>]| IS (NOT )?NULL\b)|` +
    String.raw`\s(AND|OR) +/[^=<>]{1,200}([=<>]| (IN|LIKE|BETWEEN)\b)`,
);

/**
 * Operators of other languages would become part of the value, so that `!=` finds every document.
 * @param comparison an operator and its unquoted value
 */
function refuseForeignOperators(comparison: string, at: number): void {
  if (comparison.startsWith("!==")) {
    throw syntaxError('!== is not an operator; write !=, or quote the value: /a!="=b"', at);
  }
  const outsideQuotes = comparison.replace(/"[^"]*"/g, '""');
  if (!joinedClause.test(outsideQuotes) && !joinedComparison.test(outsideQuotes)) return;
  throw syntaxError(joinAdvice, at);
}

/** The first operator outside quotes; a lone `!` is an ordinary character. */
function findOperator(text: string, at: number): { operatorAt: number; operator: string } {
  for (let i = 0; i < text.length; i += 1) {
    const char = text[i];
    const paired = text[i + 1] === "=";
    if (char === "\\") i += 1;
    else if (char === '"' || char === "'") i = quoteEnd(text, i);
    else if (char === "=") return { operatorAt: i, operator: paired ? "==" : "=" };
    else if (char === "!" && paired) return { operatorAt: i, operator: "!=" };
    else if (char === ">" || char === "<") {
      return { operatorAt: i, operator: paired ? `${char}=` : char };
    }
  }
  const form = `${text}=value or exists{${text}}`;
  throw syntaxError(`${shown(text)} asks nothing of the path: ${form}`, at);
}

function readBound({ text, quoted }: Literal, operator: string, at: number): number | string {
  if (!quoted && canonicalNumber(text) !== undefined) return boundJson(text);
  if (parseTemporal(text) !== undefined) return text;
  throw syntaxError(
    `${operator} compares with an unquoted number or a time such as 2025-03-01T10:00:00Z, ` +
      `not ${shown(text)}`,
    at,
  );
}
