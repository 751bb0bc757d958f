/** Builds a selector's JSON from clauses with addresses, such as `and.0.not.eq`. */
import type { TermJson } from "./clause-text.ts";
import {
  isTermName,
  type Selector,
  SelectorFault,
  selectorNestingMax,
  shown,
  slotIndexMax,
  type TermName,
} from "./selector.ts";

/** One step of a clause's address, such as `and.0`; without an index, the next free slot. */
export type Link =
  { readonly kind: "and" | "or"; readonly index: number | undefined } | { readonly kind: "not" };

export interface ClauseAddress {
  readonly links: readonly Link[];
  readonly term: TermName;
}

/**
 * Parses an address such as `and.0.not.eq`.
 * @throws SelectorFault
 */
export function readAddress(text: string): ClauseAddress {
  const words = text.toLowerCase().split(".");
  const last = words.pop() ?? "";
  if (!isTermName(last)) {
    throw new SelectorFault(`${shown(last)} is not a term; a clause reads eq{field=/a,value=b}`);
  }
  const links: Link[] = [];
  for (let i = 0; i < words.length; i += 1) {
    const word = words[i];
    if (word === "not") {
      links.push({ kind: "not" });
    } else if (word === "and" || word === "or") {
      const next = words[i + 1] ?? "";
      const hasIndex = /^[0-9]+$/.test(next);
      if (hasIndex) i += 1;
      links.push({ kind: word, index: hasIndex ? readIndex(next) : undefined });
    } else {
      throw new SelectorFault(
        `${shown(word ?? "")} is not a link; use and, or, not, or numbered ones such as or.1`,
      );
    }
  }
  return { links, term: last };
}

function readIndex(digits: string): number {
  const index = Number(digits);
  if (index <= slotIndexMax) return index;
  throw new SelectorFault(`slot ${shown(digits)} is above ${slotIndexMax}`);
}

/** The nodes of a group by their slots, which are sparse. */
interface Slots {
  readonly drafts: Map<number, NodeDraft>;
  next: number;
}

/** A selector node under construction. */
class NodeDraft {
  readonly #groups: { and?: Slots; or?: Slots } = {};
  #not: NodeDraft | undefined;
  readonly #terms = new Map<TermName, TermJson>();

  /**
   * Adds a clause at its address below this node.
   * @throws SelectorFault when the node has another clause of the same term
   */
  add({ links, term }: ClauseAddress, json: TermJson): void {
    if (links.length > selectorNestingMax) {
      throw new SelectorFault(`selectors nest at most ${selectorNestingMax} levels deep`);
    }
    let draft: NodeDraft = this;
    for (const link of links) draft = draft.#follow(link);
    const before = draft.#terms.get(term);
    if (before !== undefined && sortedJson(before) !== sortedJson(json)) {
      throw new SelectorFault(`two different ${term} clauses in one slot; give them two slots`);
    }
    draft.#terms.set(term, json);
  }

  /** Finds or creates the node that a link leads to. */
  #follow(link: Link): NodeDraft {
    if (link.kind === "not") {
      this.#not ??= new NodeDraft();
      return this.#not;
    }
    const slots = this.#groups[link.kind] ?? { drafts: new Map(), next: 0 };
    this.#groups[link.kind] = slots;
    const { index = slots.next } = link;
    slots.next = Math.max(slots.next, index + 1);
    return slots.drafts.getOrInsertComputed(index, () => new NodeDraft());
  }

  json(): Selector {
    const json: Record<string, unknown> = {};
    const { and, or } = this.#groups;
    if (and !== undefined) json.and = nodesOf(and);
    if (or !== undefined) json.or = nodesOf(or);
    if (this.#not !== undefined) json.not = this.#not.json();
    for (const [term, termJson] of this.#terms) json[term] = termJson;
    return json;
  }
}

function nodesOf({ drafts }: Slots): Selector[] {
  return [...drafts].sort(([a], [b]) => a - b).map(([, draft]) => draft.json());
}

/** Two texts of one term may name its members in different order. */
function sortedJson(json: TermJson): string {
  return typeof json === "string" ? json : JSON.stringify(Object.entries(json).sort());
}

/** A parsed clause and its address in the selector. */
export interface AddressedClause {
  readonly address: ClauseAddress;
  readonly json: TermJson;
  /** For error messages: an offset in the text, or the index of a URL parameter. */
  readonly at: number;
}

/**
 * Combines clauses into a selector. If there are several, those whose address does not begin with
 * `and` or `or` are joined by `implied`.
 * @param fail adds the clause's location to a SelectorFault and throws
 */
export function combineClauses(
  clauses: readonly AddressedClause[],
  implied: "and" | "or",
  fail: (fault: unknown, clause: AddressedClause) => never,
): Selector {
  const root = new NodeDraft();
  for (const clause of clauses) {
    const { links, term } = clause.address;
    const [first] = links;
    const linked = clauses.length === 1 || (first !== undefined && first.kind !== "not");
    const address = linked
      ? clause.address
      : { links: [{ kind: implied, index: undefined }, ...links], term };
    try {
      root.add(address, clause.json);
    } catch (error) {
      fail(error, clause);
    }
  }
  return root.json();
}
