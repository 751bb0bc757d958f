/** Selectors in URL parameters, dotted or in braces. */
import { failure, LqlSyntaxError } from "../../../../api/errors.ts";
import { checkClause } from "./check-selector.ts";
import { addMember, type Literal, literalOf } from "./clause-text.ts";
import { type AddressedClause, combineClauses, readAddress } from "./node-draft.ts";
import { parseSelector } from "./parse-selector.ts";
import {
  type Selector,
  SelectorFault,
  selectorClausesMax,
  shown,
  startsAddress,
} from "./selector.ts";

/**
 * Builds a selector from the parameters whose names begin with `and`, `or`, `not` or a term, and
 * ignores the others. Returns `{}` when there are none.
 *
 * @throws invalid_selector naming the parameter
 * @example selectorOfParameters(new URLSearchParams("eq.field=/status&eq.value=open"))
 */
export function selectorOfParameters(
  parameters: Iterable<readonly [name: string, value: string]>,
): Selector {
  const own = [...parameters].filter(([name]) =>
    startsAddress((name.split(/[.{]/, 1)[0] ?? "").toLowerCase()),
  );
  // Counted before they are sorted, which is slow.
  groupsOf(own);
  const groups = groupsOf(sortedParameters(own));
  const ordered = [...groups.values()];
  const clauses = ordered.map((group, at) => ({ ...readGroup(group), at }));
  return combineClauses(clauses, "and", (fault, { at }) => fail(fault, ordered[at]?.name ?? ""));
}

/** Parameters of one clause. */
interface ParameterGroup {
  /** The first of its names. */
  readonly name: string;
  /** The lower-case address, such as `and.0.eq`; for the brace form, the whole clause. */
  readonly head: string;
  readonly braces: boolean;
  readonly members: { readonly name: string; readonly value: string }[];
}

type Parameter = readonly [name: string, value: string];

/** @throws invalid_selector for too many clauses */
function groupsOf(parameters: readonly Parameter[]): Map<string, ParameterGroup> {
  const groups = new Map<string, ParameterGroup>();
  for (const [name, value] of parameters) {
    addParameter(groups, name, value);
    if (groups.size <= selectorClausesMax) continue;
    throw failure("invalid_selector", `a selector has at most ${selectorClausesMax} clauses`);
  }
  return groups;
}

function sortedParameters(parameters: readonly Parameter[]): Parameter[] {
  return parameters
    .map(([name, value]) => ({ bytes: Buffer.from(name), name, value }))
    .sort((a, b) => Buffer.compare(a.bytes, b.bytes))
    .map(({ name, value }) => [name, value]);
}

function addParameter(groups: Map<string, ParameterGroup>, name: string, value: string): void {
  if (name.includes("{")) {
    // URL parsing splits "?eq{field=/a,value=1}=" at its first "=", inside the clause: rejoin it.
    const text = value === "" ? name : `${name}=${value}`;
    const head = text.endsWith("}=") ? text.slice(0, -1) : text;
    groups.set(head, { name, head, braces: true, members: [] });
    return;
  }
  const words = name.split(".");
  const isExists = words.at(-1)?.toLowerCase() === "exists";
  const member = isExists ? "" : (words.pop() ?? "");
  const head = words.join(".").toLowerCase();
  const group = groups.get(head) ?? { name, head, braces: false, members: [] };
  group.members.push({ name: member, value });
  groups.set(head, group);
}

function readGroup({ name, head, braces, members }: ParameterGroup): Omit<AddressedClause, "at"> {
  try {
    if (braces) return readBraces(head);
    const address = readAddress(head);
    const { term } = address;
    if (term === "exists") return { address, json: readExists(members) };
    const json: Record<string, unknown> = {};
    for (const member of members) addMember(term, json, member.name, literal(member.value));
    checkClause(term, json);
    return { address, json };
  } catch (error) {
    return fail(error, name);
  }
}

function readExists(members: ParameterGroup["members"]): string {
  const [path, ...others] = members.map(({ value }) => literal(value).text);
  if (path === undefined || others.some((other) => other !== path)) {
    throw new SelectorFault("exists is given twice, with different paths");
  }
  if (path === "") throw new SelectorFault("exists needs a path: exists=/a/b");
  checkClause("exists", path);
  return path;
}

/** A parameter value is one literal, so it needs no quotes to keep blanks and commas. */
function literal(value: string): Literal {
  const found = literalOf(value.trim());
  if (found !== undefined) return found;
  throw new SelectorFault(`${shown(value.trim())} has something behind its quotes`);
}

/** Parses one clause in brace form with the text parser, keeping its address separate. */
function readBraces(text: string): Omit<AddressedClause, "at"> {
  const open = text.indexOf("{");
  const address = readAddress(text.slice(0, open));
  const { [address.term]: json } = parseSelector(`${address.term}${text.slice(open)}`);
  if (json === undefined) throw new SelectorFault("one parameter holds one clause");
  return { address, json: typeof json === "string" ? json : { ...json } };
}

function fail(error: unknown, name: string): never {
  if (error instanceof SelectorFault || error instanceof LqlSyntaxError) {
    throw failure("invalid_selector", `parameter ${shown(name)}: ${error.message}`);
  }
  throw error;
}
