/**
 * Translates a selector into index lookups: for each required clause, the terms of which a matching
 * document has at least one. Pure, and independent of how the index is stored.
 */

import type { Path } from "../lql/path.ts";
import type {
  CheckedSelector,
  Clause,
  Comparator,
  DateClause,
  SelectorNode,
  TextClause,
} from "../lql/selector/selector.ts";
import {
  parseTemporal,
  secondsPerDay,
  type Temporal,
  temporalMacro,
  temporalOfMacro,
} from "../lql/temporal.ts";
import { isJsonNumber } from "../platform/json/decimal.ts";
import { foldText, type TermKind, termKinds, termNumber, termSeconds, termText } from "./term.ts";

/** One way to find a document below the paths of a clause. `part` searches for a substring. */
export type Probe =
  | { readonly kind: "text"; readonly text: string }
  | { readonly kind: "prefix"; readonly text: string }
  /** Both ends are inclusive. */
  | {
      readonly kind: "range";
      readonly of: TermKind;
      readonly from: number;
      readonly to: number;
    }
  | { readonly kind: "present"; readonly of: TermKind }
  | { readonly kind: "part"; readonly text: string };

export type QueryPlan =
  /** The index cannot narrow the search: every document is a candidate. */
  | { readonly kind: "all" }
  | { readonly kind: "lookup"; readonly path: Path; readonly probes: readonly Probe[] }
  | { readonly kind: "every"; readonly of: readonly QueryPlan[] }
  | { readonly kind: "some"; readonly of: readonly QueryPlan[] };

/** How far the planner's clock may be ahead of the clock that documents are matched with. */
const clockSlackMs = 60_000;

const all: QueryPlan = { kind: "all" };
const { text, number, numericText, instant, date, container } = termKinds;

/** @param nowMs wall time, for macros */
export function queryPlanOf({ root }: CheckedSelector, nowMs: number): QueryPlan {
  return planOf(root, nowMs, false);
}

/** Negated clauses cannot narrow the search: documents that lack the term satisfy them too. */
function planOf(node: SelectorNode, nowMs: number, negated: boolean): QueryPlan {
  switch (node.kind) {
    case "all":
      return all;
    case "not":
      return planOf(node.node, nowMs, !negated);
    case "and":
    case "or": {
      const of = node.nodes.map((part) => planOf(part, nowMs, negated));
      const lookups = of.filter(({ kind }) => kind !== "all");
      if ((node.kind === "and") === negated) {
        return lookups.length < of.length ? all : { kind: "some", of };
      }
      const [first = all] = lookups;
      return lookups.length < 2 ? first : { kind: "every", of: lookups };
    }
    default:
      return negated ? all : clausePlan(node, nowMs);
  }
}

function clausePlan(clause: Clause, nowMs: number): QueryPlan {
  const { path } = clause;
  switch (clause.kind) {
    case "eq": {
      const value = clause.value ?? "";
      return { kind: "lookup", path, probes: [...scalarProbes(value), ...sameTime(value)] };
    }
    case "in":
      return { kind: "lookup", path, probes: clause.any.flatMap(scalarProbes) };
    case "contains":
    case "prefix":
      return textPlan(clause);
    case "range":
      return clause.sort === "number"
        ? { kind: "lookup", path, probes: ranges(clause.bounds, [number, numericText], termNumber) }
        : { kind: "lookup", path, probes: timeRange(clause.bounds, nowMs) };
    case "date":
      return datePlan(clause, nowMs);
    case "exists":
      return reachesRoot(path) ? all : { kind: "lookup", path, probes: presentValues };
  }
}

const present = (of: TermKind): Probe => ({ kind: "present", of });
const presentScalars: readonly Probe[] = [text, number].map(present);
const presentValues: readonly Probe[] = [...presentScalars, present(container)];
const presentAnything: readonly Probe[] = [...presentValues, present(termKinds.null)];

/** True when the path also yields the document itself, which always exists. */
function reachesRoot(path: Path): boolean {
  return path.every(({ kind }) => kind === "descendants");
}

/** Paths on which a text clause without a value does not restrict an object document. */
function assertsNothing(path: Path): boolean {
  return path.length === 0 || (path.length === 1 && path[0]?.kind !== "name");
}

function scalarProbes(value: string): Probe[] {
  const probes: Probe[] = [{ kind: "text", text: termText(value) }];
  if (isJsonNumber(value)) probes.push(only(number, termNumber(value)));
  return probes;
}

function only(of: TermKind, value: number): Probe {
  return { kind: "range", of, from: value, to: value };
}

/**
 * A date equals any instant that falls on it in the instant's own UTC offset. Offsets are less than
 * a day, so a window of two days either way covers them all.
 */
function sameTime(value: string): Probe[] {
  const time = parseTemporal(value);
  if (time === undefined) return [];
  const seconds = termSeconds(time);
  const [same, other] = time.kind === "date" ? [date, instant] : [instant, date];
  const near = { from: seconds - 2 * secondsPerDay, to: seconds + 2 * secondsPerDay };
  return [only(same, seconds), { kind: "range", of: other, ...near }];
}

function textPlan(clause: TextClause): QueryPlan {
  const { path } = clause;
  const values = clause.any ?? (clause.value === undefined ? [] : [clause.value]);
  if (values.every((value) => value === "")) {
    if (assertsNothing(path) || reachesRoot(path)) return all;
    const probes = values.length === 0 ? presentAnything : presentScalars;
    return { kind: "lookup", path, probes };
  }
  const toProbes = clause.kind === "prefix" ? prefixProbes : substringProbes;
  return { kind: "lookup", path, probes: values.flatMap((value) => toProbes(foldText(value))) };
}

function prefixProbes(folded: string): Probe[] {
  return [{ kind: "prefix", text: termText(folded) }, ...numbersWith(folded)];
}

function substringProbes(folded: string): Probe[] {
  if (folded === "") return [...presentScalars];
  const words = ["true", "false"].filter((word) => word.includes(folded));
  return [
    { kind: "part", text: folded },
    ...words.map((word): Probe => ({ kind: "text", text: word })),
    ...numbersWith(folded),
  ];
}

/** Numbers match by their digits, which terms do not keep, so every number is a candidate. */
function numbersWith(folded: string): Probe[] {
  return /^[-+.e0-9]*$/.test(folded) ? [present(number)] : [];
}

/** Terms are rounded, so both ends of a range are always inclusive. */
function ranges(
  bounds: readonly Comparator[],
  kinds: TermKind[],
  termOf: (text: string) => number,
) {
  let from = -Number.MAX_VALUE;
  let to = Number.MAX_VALUE;
  for (const { operator, text } of bounds) {
    if (operator === "gt" || operator === "gte") from = Math.max(from, termOf(text));
    else to = Math.min(to, termOf(text));
  }
  return kinds.map((of): Probe => ({ kind: "range", of, from, to }));
}

function timeRange(bounds: readonly Comparator[], nowMs: number): Probe[] {
  return ranges(bounds, [instant, date], (literal) => termSeconds(timeOf(literal, nowMs)));
}

/** Macros resolve to an earlier time than the matcher's, so that clock skew loses no match. */
function timeOf(literal: string, nowMs: number): Temporal {
  const macro = temporalMacro(literal);
  if (macro !== undefined) return temporalOfMacro(macro, nowMs - clockSlackMs);
  return parseTemporal(literal) ?? { kind: "date", day: 0 };
}

function datePlan({ path, comparators }: DateClause, nowMs: number): QueryPlan {
  const bounds: Comparator[] = [];
  const lookups: QueryPlan[] = [];
  for (const { operator, text: literal } of comparators) {
    if (operator === "value") lookups.push({ kind: "lookup", path, probes: sameTime(literal) });
    else bounds.push({ operator: operator === "since" ? "gte" : operator, text: literal });
  }
  if (bounds.length > 0) lookups.push({ kind: "lookup", path, probes: timeRange(bounds, nowMs) });
  return { kind: "every", of: lookups };
}
