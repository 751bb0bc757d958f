/** Validates the JSON form of a selector, and converts it to a tree. */
import { failure } from "../../../../api/errors.ts";
import { canonicalNumber, isJsonNumber } from "../../platform/json/decimal.ts";
import { parsePath, pathRule } from "../path.ts";
import { parseTemporal, temporalMacro } from "../temporal.ts";
import {
  type CheckedSelector,
  type Clause,
  type ClausePath,
  type Comparator,
  type DateComparator,
  type OrderOperator,
  SelectorFault,
  type SelectorNode,
  selectorClausesMax,
  selectorExample,
  selectorNestingMax,
  selectorPartsMax,
  shown,
  type TermName,
  termNames,
} from "./selector.ts";

const all: SelectorNode = { kind: "all" };

/**
 * Validates a selector's JSON and returns its tree. Null and undefined match everything, like `{}`.
 * @throws invalid_selector naming the member
 * @example checkSelector({ eq: { field: "/status", value: "open" } })
 */
export function checkSelector(json: unknown): CheckedSelector {
  return { root: new SelectorCheck().node(json, "", 0) };
}

class SelectorCheck {
  #clauses = 0;
  #parts = 0;

  node(json: unknown, at: string, depth: number): SelectorNode {
    if (json === undefined || json === null) return all;
    if (typeof json !== "object" || Array.isArray(json)) {
      throw invalid(at, "a selector is an object: {}");
    }
    if (depth > selectorNestingMax) {
      throw invalid("", `selectors nest at most ${selectorNestingMax} levels deep`);
    }
    const members = json as Members;
    refuseOnlyUnknown(members, at);
    const nodes = this.#nodes("and", members.and, at, depth);
    for (const term of termNames) {
      const clause = members[term];
      if (clause === undefined || (term === "exists" && clause === "")) continue;
      this.#clauses += 1;
      if (this.#clauses > selectorClausesMax) {
        throw invalid("", `a selector has at most ${selectorClausesMax} clauses`);
      }
      try {
        nodes.push(this.#counted(checkClause(term, clause)));
      } catch (error) {
        if (!(error instanceof SelectorFault)) throw error;
        const member = error.member === undefined ? term : `${term}.${error.member}`;
        throw invalid(location(at, member), error.message);
      }
    }
    const alternatives = this.#nodes("or", members.or, at, depth);
    // An `or` whose alternatives are all empty is ignored.
    if (alternatives.some(({ kind }) => kind !== "all")) nodes.push(group("or", alternatives));
    const negated = this.node(members.not, location(at, "not"), depth + 1);
    if (negated.kind !== "all") nodes.push({ kind: "not", node: negated });
    return group("and", nodes);
  }

  #counted(clause: Clause): Clause {
    this.#parts += clause.path.length + (("any" in clause && clause.any?.length) || 0);
    if (this.#parts > selectorPartsMax) throw tooManyParts();
    return clause;
  }

  #nodes(link: "and" | "or", json: unknown, at: string, depth: number): SelectorNode[] {
    if (json === undefined) return [];
    if (!Array.isArray(json)) throw invalid(location(at, link), "must be an array of selectors");
    return json.map((item: unknown, i) =>
      this.node(item, location(at, `${link}[${i}]`), depth + 1),
    );
  }
}

const nodeMembers = ["and", "or", "not", ...termNames];

/** Unknown members are ignored, so a node with nothing else would match every document. */
function refuseOnlyUnknown(members: Members, at: string): void {
  const isGiven = (name: string): boolean => members[name] !== undefined;
  const unknown = nodeMembers.some(isGiven) ? undefined : Object.keys(members).find(isGiven);
  if (unknown === undefined) return;
  const problem = `${shown(unknown)} is not one of ${nodeMembers.join(", ")}`;
  throw invalid(at, `${problem}; write for example ${selectorExample}`);
}

function tooManyParts(): SelectorFault {
  const what = "path segments and listed values";
  return new SelectorFault(`a selector has at most ${selectorPartsMax} ${what}`);
}

/** Combines nodes into a group, flattening nested groups of the same kind. */
function group(kind: "and" | "or", parts: readonly SelectorNode[]): SelectorNode {
  const nodes: SelectorNode[] = [];
  for (const part of parts) {
    if (part.kind === kind) for (const node of part.nodes) nodes.push(node);
    else if (part.kind !== "all" || kind === "or") nodes.push(part);
  }
  const [first = all] = nodes;
  return nodes.length < 2 ? first : { kind, nodes };
}

/** A member's location may be a thousand levels deep; messages show only its end. */
const locationLengthMax = 80;

function location(at: string, member: string): string {
  const whole = at === "" ? member : `${at}.${member}`;
  return whole.length <= locationLengthMax ? whole : `...${whole.slice(-locationLengthMax)}`;
}

function invalid(at: string, message: string): Error {
  return failure("invalid_selector", at === "" ? message : `${at}: ${message}`);
}

type Members = Readonly<Record<string, unknown>>;

const textMembers = ["field", "value", "any", "ignoreCase"];
const prefixMembers = ["field", "value", "ignoreCase"];
const dateMembers = ["value", "after", "before", "gte", "gt", "lte", "lt", "since"] as const;

/** The members a term may have, in the order in which they are written. */
export const membersOf: Readonly<Record<TermName, readonly string[]>> = {
  eq: ["field", "value"],
  contains: textMembers,
  icontains: textMembers,
  prefix: prefixMembers,
  iprefix: prefixMembers,
  range: ["field", "gte", "gt", "lte", "lt"],
  date: ["field", ...dateMembers],
  in: ["field", "any"],
  exists: [],
};

/**
 * Validates the JSON of one term and returns its clause.
 * @throws SelectorFault naming the member
 */
export function checkClause(term: TermName, json: unknown): Clause {
  if (term === "exists") {
    if (typeof json !== "string") throw new SelectorFault('exists must be a path: "/a/b"');
    return { kind: "exists", ...checkField(term, json) };
  }
  if (typeof json !== "object" || json === null || Array.isArray(json)) {
    throw new SelectorFault(`${term} must be an object: {"field":"/path", ...}`);
  }
  const members = json as Members;
  for (const name of Object.keys(members)) {
    if (!membersOf[term].includes(name)) throw unknownMember(term, name);
  }
  const location = checkField(term, members.field);
  switch (term) {
    case "eq":
      if (location.path.length === 0) {
        throw new SelectorFault("eq cannot compare the whole document; name a member", "field");
      }
      return { kind: "eq", ...location, value: checkValue(members.value) };
    case "in":
      return { kind: "in", ...location, any: checkList(term, members.any) };
    case "contains":
    case "icontains":
    case "prefix":
    case "iprefix":
      return checkText(term, location, members);
    case "range":
      return checkRange(location, members);
    case "date":
      return checkDate(location, members);
  }
}

export function unknownMember(term: TermName, name: string): SelectorFault {
  const allowed = membersOf[term].join(", ");
  return new SelectorFault(`${term} has no member ${shown(name)}; it has ${allowed}`, name);
}

function checkField(term: TermName, field: unknown): ClausePath {
  if (field === undefined || field === "") {
    throw new SelectorFault(`${term} needs a field: field=/path`, "field");
  }
  if (typeof field !== "string") {
    throw new SelectorFault(`field of ${term} must be a path: "/a/b"`, "field");
  }
  const path = parsePath(field);
  if (path === undefined && field.trim().startsWith("/")) {
    throw new SelectorFault(`${shown(field)} is not a path of ${pathRule}`, "field");
  }
  if (path === undefined || field.trim() === "") {
    const form = shown(`/${field.trim()}`);
    throw new SelectorFault(
      `${shown(field)} is not a path; a path begins with "/": ${form}`,
      "field",
    );
  }
  return { field: field.trim(), path };
}

/** The comparison text of a value; undefined when it was left out. */
function checkValue(value: unknown): string | undefined {
  if (value === undefined || typeof value === "string") return value;
  if (value === null) return "";
  if (typeof value === "boolean") return String(value);
  const text = typeof value === "number" ? canonicalNumber(String(value)) : undefined;
  if (text !== undefined) return text;
  throw new SelectorFault("value must be a text, a number, true, false or null", "value");
}

function checkList(term: TermName, any: unknown): readonly string[] {
  if (typeof any === "string") return listOfText(term, any);
  const form = `any of ${term} must list one text or more: ["a","b"] or a|b`;
  if (!Array.isArray(any) || any.length === 0) throw new SelectorFault(form, "any");
  return any.map((item: unknown) => {
    if (typeof item === "string" && item !== "") return item;
    throw new SelectorFault(`${form}; none of them empty`, "any");
  });
}

/** The items of `a|b`: trimmed, without empty ones. */
export function listOfText(term: TermName, text: string): readonly string[] {
  const pieces = text.split("|", selectorPartsMax + 1);
  if (pieces.length > selectorPartsMax) throw tooManyParts();
  const items = pieces.map((item) => item.trim()).filter((item) => item !== "");
  if (items.length > 0) return items;
  throw new SelectorFault(`any of ${term} lists no value: any=a|b`, "any");
}

function checkText(term: TermName, location: ClausePath, members: Members): Clause {
  const { value, any } = members;
  if (value !== undefined && any !== undefined) {
    throw new SelectorFault(`${term} takes value or any, not both`, "any");
  }
  const flag = checkFlag(members.ignoreCase);
  return {
    kind: term === "prefix" || term === "iprefix" ? "prefix" : "contains",
    ...location,
    ignoreCase: flag || term === "icontains" || term === "iprefix",
    value: checkValue(value),
    any: any === undefined ? undefined : checkList(term, any),
  };
}

/** Defaults to false. @throws SelectorFault when the value is not a boolean */
export function checkFlag(flag: unknown): boolean {
  if (flag === undefined || flag === false) return false;
  if (flag === true) return true;
  const word = typeof flag === "string" ? flag.toLowerCase() : "";
  if (word === "true" || word === "t") return true;
  if (word === "false" || word === "f") return false;
  throw new SelectorFault("ignoreCase must be true or false", "ignoreCase");
}

const orderOperators: readonly OrderOperator[] = ["gte", "gt", "lte", "lt"];

function checkRange(location: ClausePath, members: Members): Clause {
  const bounds: Comparator[] = [];
  let sort: "number" | "temporal" | undefined;
  for (const operator of orderOperators) {
    const bound = members[operator];
    if (bound === undefined) continue;
    const text = boundText(operator, bound);
    const sortOfBound = isJsonNumber(text) ? "number" : "temporal";
    if (sort !== undefined && sort !== sortOfBound) {
      throw new SelectorFault("a range compares numbers or times, not both", operator);
    }
    sort = sortOfBound;
    bounds.push({ operator, text });
  }
  if (sort === undefined) {
    throw new SelectorFault("range needs a bound: range{field=/n,gte=1,lt=10}");
  }
  return { kind: "range", ...location, sort, bounds };
}

function boundText(operator: OrderOperator, bound: unknown): string {
  if (typeof bound === "number" || typeof bound === "string") {
    const number = canonicalNumber(String(bound));
    if (number !== undefined) return number;
    if (typeof bound === "string" && parseTemporal(bound) !== undefined) return bound;
  }
  const given = typeof bound === "string" ? `, not ${shown(bound)}` : "";
  throw new SelectorFault(
    `${operator} must be a number or a time such as 2025-03-01T10:00:00Z${given}`,
    operator,
  );
}

const dateOperators = { after: "gt", before: "lt" } as const;

function checkDate(location: ClausePath, members: Members): Clause {
  for (const [one, ...others] of exclusiveDateMembers) {
    for (const other of others) {
      if (members[one] !== undefined && members[other] !== undefined) {
        throw new SelectorFault(`date takes ${one} or ${other}, not both`, other);
      }
    }
  }
  const comparators: DateComparator[] = [];
  for (const member of dateMembers) {
    const literal = members[member];
    if (literal === undefined) continue;
    const operator = member === "after" || member === "before" ? dateOperators[member] : member;
    comparators.push({ operator, text: checkDateLiteral(member, literal) });
  }
  if (comparators.length === 0) {
    throw new SelectorFault("date needs a comparator: date{field=/at,after=2025-03-01}");
  }
  return { kind: "date", ...location, comparators };
}

const exclusiveDateMembers: readonly (readonly [string, ...string[]])[] = [
  ["after", "gt"],
  ["before", "lt"],
  ["since", "after", "gt", "gte"],
];

function checkDateLiteral(member: string, literal: unknown): string {
  if (typeof literal === "string") {
    if (parseTemporal(literal) !== undefined) return literal;
    const macro = member === "since" ? temporalMacro(literal) : undefined;
    if (macro !== undefined) return macro;
  }
  const macros = member === "since" ? ", now, today or yesterday" : "";
  const given = typeof literal === "string" ? `, not ${shown(literal)}` : "";
  throw new SelectorFault(
    `${member} must be a time such as 2025-03-01 or 2025-03-01T10:00:00Z${macros}${given}`,
    member,
  );
}
