/**
 * The two forms of a selector: {@link Selector}, the JSON of the protocol, and {@link
 * SelectorNode}, the validated tree that the matcher and the query planner use.
 */
import type { Path } from "../path.ts";

/** A condition on the values at the path `field`. */
type Term<Members> = { readonly field: string } & {
  readonly [M in keyof Members]?: Members[M] | undefined;
};

type Scalar = string | number | boolean | null;
type PrefixTerm = Term<{ value: Scalar; ignoreCase: boolean | string }>;
/** Texts, or one text with `|` between them. */
type List = string | readonly string[];
type TextTerm = PrefixTerm & Term<{ any: List }>;

export type OrderOperator = "gte" | "gt" | "lte" | "lt";
type DateMember = OrderOperator | "value" | "after" | "before" | "since";

/** A selector in JSON form. All members present must hold; `{}` matches everything. */
export interface Selector {
  readonly and?: readonly Selector[] | undefined;
  readonly or?: readonly Selector[] | undefined;
  readonly not?: Selector | null | undefined;
  readonly eq?: Term<{ value: Scalar }> | undefined;
  readonly contains?: TextTerm | undefined;
  readonly icontains?: TextTerm | undefined;
  readonly prefix?: PrefixTerm | undefined;
  readonly iprefix?: PrefixTerm | undefined;
  readonly range?: Term<Record<OrderOperator, number | string>> | undefined;
  readonly date?: Term<Record<DateMember, string>> | undefined;
  readonly in?: { readonly field: string; readonly any: List } | undefined;
  /** A path that must have a value other than null. */
  readonly exists?: string | undefined;
}

/** For error messages. */
export const selectorExample = '{"eq":{"field":"/status","value":"open"}}';

export const termNames = [
  "eq",
  "contains",
  "icontains",
  "prefix",
  "iprefix",
  "range",
  "date",
  "in",
  "exists",
] as const;

export type TermName = (typeof termNames)[number];

export function isTermName(word: string): word is TermName {
  return termNames.some((name) => name === word);
}

/** True for the words that a clause's address can begin with. */
export function startsAddress(word: string): boolean {
  return isTermName(word) || word === "and" || word === "or" || word === "not";
}

/** A selector that was validated; the only thing that may be compiled or printed. */
export interface CheckedSelector {
  readonly root: SelectorNode;
}

/** Groups have at least two nodes; `all` occurs only as the root or as a child of `or`. */
export type SelectorNode =
  | { readonly kind: "all" }
  | { readonly kind: "and"; readonly nodes: readonly SelectorNode[] }
  | { readonly kind: "or"; readonly nodes: readonly SelectorNode[] }
  | { readonly kind: "not"; readonly node: SelectorNode }
  | Clause;

/** The path of a clause, both as written (trimmed) and parsed. */
export interface ClausePath {
  readonly field: string;
  readonly path: Path;
}

export type Clause = EqClause | InClause | TextClause | RangeClause | DateClause | ExistsClause;

export interface EqClause extends ClausePath {
  readonly kind: "eq";
  /** Undefined if it was left out, which compares like the empty text. */
  readonly value: string | undefined;
}

export interface InClause extends ClausePath {
  readonly kind: "in";
  readonly any: readonly string[];
}

/** With neither `value` nor `any` it asserts that the path yields anything at all. */
export interface TextClause extends ClausePath {
  readonly kind: "contains" | "prefix";
  readonly ignoreCase: boolean;
  /** "" asks for any string, number or boolean. */
  readonly value: string | undefined;
  /** Only for `contains`. */
  readonly any: readonly string[] | undefined;
}

/** What a value is compared with: a JSON number, a temporal literal, or a macro's word. */
export interface Comparator<Operator = OrderOperator> {
  readonly operator: Operator;
  readonly text: string;
}

interface RangeClause extends ClausePath {
  readonly kind: "range";
  /** The type that all bounds share. */
  readonly sort: "number" | "temporal";
  readonly bounds: readonly Comparator[];
}

export type DateComparator = Comparator<OrderOperator | "value" | "since">;

export interface DateClause extends ClausePath {
  readonly kind: "date";
  readonly comparators: readonly DateComparator[];
}

interface ExistsClause extends ClausePath {
  readonly kind: "exists";
}

/** Levels of nodes below the root; walks may recurse this deep. */
export const selectorNestingMax = 1_000;

/** Each clause costs memory per document and time per value that it tests. */
export const selectorClausesMax = 10_000;

/** Path segments and listed values of all clauses together; each is an object in memory. */
export const selectorPartsMax = 250_000;

/** Characters of one selector text; far above what a URL or a shell carries. */
export const selectorTextLengthMax = 4 * 1024 * 1024;

/** Largest slot number (`and.N.`); slots are sparse, so large numbers cost nothing. */
export const slotIndexMax = 1_048_576;

/**
 * A selector error without a location yet: the text parser adds an offset, the JSON check adds the
 * member's location. Never leaves `src/features/query/lql/selector`.
 */
export class SelectorFault extends Error {
  override readonly name = "SelectorFault";
  /** The member of the term that is at fault, if any. */
  readonly member: string | undefined;

  constructor(message: string, member?: string) {
    super(message);
    this.member = member;
  }
}

/** Quotes and truncates a text for an error message. */
export function shown(text: string): string {
  return JSON.stringify(text.length > 60 ? `${text.slice(0, 57)}...` : text);
}
