/**
 * Evaluates a selector incrementally as its clauses become true. A clause is only known to be false
 * at the end of the document, so most groups stay undecided until then.
 */
import type { Clause, SelectorNode } from "../selector/selector.ts";

const open = 0;
const isTrue = 1;
const isFalse = 2;
type Truth = typeof open | typeof isTrue | typeof isFalse;

/** The nodes of a selector as arrays; node 0 is the root. */
export class SelectorTree {
  readonly parents: number[] = [];
  readonly kinds: SelectorNode["kind"][] = [];
  /** Per group, the children that must be true (`and`) or false (`or`) to decide it that way. */
  readonly counts: number[] = [];
  readonly clauses: { readonly node: number; readonly clause: Clause }[] = [];
  /** Nodes that are true of every object. */
  readonly constants: number[] = [];

  constructor(root: SelectorNode) {
    this.#add(root, -1);
  }

  #add(node: SelectorNode, parent: number): void {
    const id = this.kinds.length;
    this.kinds.push(node.kind);
    this.parents.push(parent);
    this.counts.push(0);
    if (node.kind === "all") this.constants.push(id);
    else if (node.kind === "not") this.#add(node.node, id);
    else if (node.kind === "and" || node.kind === "or") {
      this.counts[id] = node.nodes.length;
      for (const child of node.nodes) this.#add(child, id);
    } else this.clauses.push({ node: id, clause: node });
  }
}

export class Evaluation {
  readonly #tree: SelectorTree;
  readonly #truths: Truth[] = [];
  readonly #counts: number[] = [];
  #root: Truth = open;

  constructor(tree: SelectorTree) {
    this.#tree = tree;
    this.reset();
  }

  reset(): void {
    const { counts } = this.#tree;
    for (let node = 0; node < counts.length; node += 1) {
      this.#truths[node] = open;
      this.#counts[node] = counts[node] as number;
    }
    this.#root = open;
  }

  /** True once no further clause can change the result. */
  get decided(): boolean {
    return this.#root !== open;
  }

  isOpen(node: number): boolean {
    return this.#truths[node] === open;
  }

  /** Marks a clause or constant as true and propagates that to the enclosing groups. */
  setTrue(node: number): void {
    this.#set(node, isTrue);
  }

  /** Call at the end of the document: clauses that are still undecided are false. */
  resolve(): boolean {
    for (const { node } of this.#tree.clauses) {
      if (this.#root !== open) break;
      this.#set(node, isFalse);
    }
    return this.#root === isTrue;
  }

  #set(from: number, value: Truth): void {
    const { parents, kinds } = this.#tree;
    let node = from;
    let truth = value;
    while (this.#truths[node] === open) {
      this.#truths[node] = truth;
      const parent = parents[node] ?? -1;
      if (parent === -1) {
        this.#root = truth;
        return;
      }
      const kind = kinds[parent];
      if (kind === "not") {
        truth = truth === isTrue ? isFalse : isTrue;
      } else if (truth === (kind === "and" ? isTrue : isFalse)) {
        const left = (this.#counts[parent] ?? 0) - 1;
        this.#counts[parent] = left;
        if (left > 0) return;
      }
      node = parent;
    }
  }
}
