/**
 * A lazily built automaton over the paths of a selector. A path state is the set of path nodes that
 * apply to one value of a document. The states for members and elements are derived on first use
 * and cached, so each member costs one lookup however many clauses there are.
 */
import { indexOfName, type Path } from "../path.ts";
import { type ClauseTest, termOfText } from "./clause-test.ts";

/**
 * The total weight (names, path steps and tests) of cached states at which the cache is cleared.
 */
const cacheWeightMax = 200_000;

/** Up to this many member names are compared as bytes; more are decoded and looked up in a map. */
const namesComparedMax = 8;

interface NamedMember {
  readonly name: string;
  /** Undefined if the name has lone surrogates; then only an escaped name can match it. */
  readonly bytes: Uint8Array | undefined;
  pathState: PathState | undefined;
  /** The state for the array element, if the name is an index. */
  element: PathState | undefined;
}

/** Most states have no tests and no names, and share these arrays. */
const noTests: readonly NodeTest[] = [];
const noMembers: readonly NamedMember[] = [];

export class PathState {
  readonly nodes: readonly PathNode[];
  readonly strings: readonly NodeTest[];
  readonly numbers: readonly NodeTest[];
  readonly booleans: readonly NodeTest[];
  readonly nulls: readonly NodeTest[];
  readonly containers: readonly NodeTest[];
  /** Whether any path continues into an object or an array here. */
  readonly entersObjects: boolean;
  readonly entersArrays: boolean;
  readonly #cache: PathStateCache;
  readonly #members: readonly NamedMember[];
  readonly #memberOf: ReadonlyMap<string, NamedMember> | undefined;
  readonly #indexes: ReadonlyMap<number, NamedMember> | undefined;
  #otherMember: PathState | undefined;
  #otherElement: PathState | undefined;

  constructor(cache: PathStateCache, nodes: readonly PathNode[]) {
    this.#cache = cache;
    this.nodes = nodes;
    const tests: NodeTest[] = [];
    for (const node of nodes) for (const test of node.tests) tests.push(test);
    const testsOf = (part: keyof ClauseTest): readonly NodeTest[] =>
      tests.length === 0 ? noTests : tests.filter((test) => test[part] !== undefined);
    this.strings = testsOf("string");
    this.numbers = testsOf("number");
    this.booleans = testsOf("boolean");
    this.nulls = testsOf("null");
    this.containers = testsOf("container");
    this.#memberOf = namedMembers(nodes);
    this.#members = this.#memberOf === undefined ? noMembers : [...this.#memberOf.values()];
    this.#indexes = indexesOf(this.#members);
    const anyChild = nodes.some(({ sticky, children }) => sticky || children !== undefined);
    this.entersObjects =
      anyChild || this.#members.length > 0 || nodes.some(({ members }) => members !== undefined);
    this.entersArrays =
      anyChild ||
      this.#indexes !== undefined ||
      nodes.some(({ elements }) => elements !== undefined);
  }

  /** A measure of the memory that this state holds: its names, path steps and tests. */
  get weight(): number {
    return 1 + this.nodes.length + this.#members.length + this.strings.length;
  }

  /** True when names must be decoded to be looked up. */
  get decodesNames(): boolean {
    return this.#members.length > namesComparedMax;
  }

  /** The state for the member whose name is `bytes[from, to)` and has no escapes. */
  memberAt(bytes: Uint8Array, from: number, to: number): PathState {
    const length = to - from;
    for (const member of this.#members) {
      const name = member.bytes;
      if (name === undefined || name.length !== length) continue;
      let i = 0;
      while (i < length && bytes[from + i] === name[i]) i += 1;
      if (i === length) return this.#named(member);
    }
    return this.otherMember();
  }

  member(name: string): PathState {
    const member = this.#memberOf?.get(name);
    return member === undefined ? this.otherMember() : this.#named(member);
  }

  #named(member: NamedMember): PathState {
    member.pathState ??= this.#cache.derive(this.nodes, (node, add) => {
      add(node.members);
      add(node.names?.get(member.name));
    });
    return member.pathState;
  }

  /** The state for members that no path names. */
  otherMember(): PathState {
    this.#otherMember ??= this.#cache.derive(this.nodes, (node, add) => add(node.members));
    return this.#otherMember;
  }

  element(index: number): PathState {
    const member = this.#indexes?.get(index);
    if (member === undefined) {
      this.#otherElement ??= this.#cache.derive(this.nodes, (node, add) => add(node.elements));
      return this.#otherElement;
    }
    member.element ??= this.#cache.derive(this.nodes, (node, add) => {
      add(node.elements);
      add(node.names?.get(member.name));
    });
    return member.element;
  }

  /** Drops the references to states derived from this one. */
  forget(): void {
    for (const member of this.#members) {
      member.pathState = undefined;
      member.element = undefined;
    }
    this.#otherMember = undefined;
    this.#otherElement = undefined;
  }
}

function namedMembers(nodes: readonly PathNode[]): Map<string, NamedMember> | undefined {
  let members: Map<string, NamedMember> | undefined;
  for (const node of nodes) {
    if (node.names === undefined) continue;
    for (const [name, { utf8 }] of node.names) {
      members ??= new Map();
      if (!members.has(name))
        members.set(name, { name, bytes: utf8, pathState: undefined, element: undefined });
    }
  }
  return members;
}

/** The names that are also array indexes. */
function indexesOf(members: readonly NamedMember[]): Map<number, NamedMember> | undefined {
  let indexes: Map<number, NamedMember> | undefined;
  for (const member of members) {
    const index = indexOfName(member.name);
    if (index === undefined) continue;
    indexes ??= new Map();
    indexes.set(index, member);
  }
  return indexes;
}

type Add = (node: PathNode | undefined) => void;

/** Caches derived states, one for each distinct set of path nodes. */
export class PathStateCache {
  readonly root: PathState;
  readonly #pathStates = new Map<string, PathState>();
  #weight = 0;

  constructor(tree: PathTree) {
    this.root = this.derive([], () => {}, tree.root);
  }

  /** The state for a child: the nodes that `step` adds, plus those that `**` and `...` reach. */
  derive(
    nodes: readonly PathNode[],
    step: (node: PathNode, add: Add) => void,
    start?: PathNode,
  ): PathState {
    const reached = new Map<number, PathNode>();
    const add: Add = (node) => {
      let next = node;
      while (next !== undefined && !reached.has(next.id)) {
        reached.set(next.id, next);
        next = next.descendants;
      }
    };
    add(start);
    for (const node of nodes) {
      if (node.sticky) add(node);
      add(node.children);
      step(node, add);
    }
    const found = [...reached.values()].sort((a, b) => a.id - b.id);
    const key = found.map(({ id }) => id).join(" ");
    const known = this.#pathStates.get(key);
    return known ?? this.#keep(key, new PathState(this, found));
  }

  /** Selectors with several `...` may have very many states, so a full cache is cleared. */
  #keep(key: string, pathState: PathState): PathState {
    this.#weight += pathState.weight;
    if (this.#weight > cacheWeightMax) {
      for (const old of this.#pathStates.values()) old.forget();
      this.#pathStates.clear();
      this.#weight = pathState.weight;
    }
    this.#pathStates.set(key, pathState);
    return pathState;
  }
}

/** A clause's test, with the clause's node in the decision tree. */
export interface NodeTest extends ClauseTest {
  readonly node: number;
}

/** A node in the trie of a selector's paths; `id` is unique in its tree. */
interface PathNode {
  readonly id: number;
  /** Set after `...`: the node also applies to every value below the one that reached it. */
  readonly sticky: boolean;
  /** The name that leads here, for comparing bytes. */
  readonly utf8: Uint8Array | undefined;
  names: Map<string, PathNode> | undefined;
  members: PathNode | undefined;
  elements: PathNode | undefined;
  children: PathNode | undefined;
  descendants: PathNode | undefined;
  /** Clauses whose path ends here. */
  readonly tests: NodeTest[];
}

export class PathTree {
  #nodes = 0;
  readonly root: PathNode = this.#node(false);

  add(path: Path, test: NodeTest): void {
    let node = this.root;
    for (const segment of path) {
      if (segment.kind === "name") {
        node.names ??= new Map();
        const next = node.names.get(segment.name) ?? this.#node(false, segment.name);
        node.names.set(segment.name, next);
        node = next;
      } else {
        node[segment.kind] ??= this.#node(segment.kind === "descendants");
        node = node[segment.kind] ?? node;
      }
    }
    node.tests.push(test);
  }

  #node(sticky: boolean, name?: string): PathNode {
    this.#nodes += 1;
    return {
      id: this.#nodes,
      sticky,
      utf8: name === undefined ? undefined : termOfText(name).bytes,
      names: undefined,
      members: undefined,
      elements: undefined,
      children: undefined,
      descendants: undefined,
      tests: [],
    };
  }
}
