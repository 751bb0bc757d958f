/** Compiles mutations into an automaton whose states say which edits affect each value. */
import { failure } from "../../../../api/errors.ts";
import { hasWildcard, indexOfName, type Path, type PathSegment } from "../path.ts";
import {
  addSteps,
  type BuiltValue,
  type Cursor,
  type Edit,
  type EditResult,
  elementSteps,
  memberSteps,
  opaqueScalar,
  replay,
} from "./built-value.ts";
import type { Mutation } from "./mutation.ts";

/** Total cursors in cached states at which the cache is cleared. */
const cachedCursorsMax = 100_000;

/**
 * Work limit per document, in cursors derived. Ordinary paths need a few, whatever the document's
 * size. Nested wildcards can need a new state for every value; this stops them in a second or two.
 */
const derivedCursorsMax = 5_000_000;

/** Fixed overhead of a state, measured in cursors. */
const stateOverheadCursors = 4;

/** Longest escape of a character in a member name (`\uXXXX`), and slack for the delimiters. */
const escapedCharacterBytes = 6;
const nameDelimiterBytes = 8;

/** Consecutive `...` segments mean the same as one. */
function isNotRepeated({ kind }: PathSegment, at: number, path: Path): boolean {
  return kind !== "descendants" || path[at - 1]?.kind !== "descendants";
}

function mayFail(mutation: Mutation): boolean {
  const { kind, path } = mutation;
  const mayReplaceArray = kind !== "remove" && path.length > 1 && !hasWildcard(path);
  return kind === "add" || "malformedAmount" in mutation || mayReplaceArray;
}

/** Mutations compiled for a single pass over a document. */
export class CompiledMutations {
  readonly root: EditState;
  /** Upper bound on the bytes of any member name in a path, however it is escaped. */
  readonly nameBytesMax: number;
  /** True when arrays may have to be measured before the walk. */
  readonly measures: boolean;
  readonly #states = new Map<string, EditState>();
  readonly #empty: EditState;
  /** Cursors currently cached, and cursors derived in total. */
  #cursors = 0;
  #derived = 0;

  constructor(mutations: readonly Mutation[]) {
    const cursors = mutations.flatMap((mutation, order) => {
      const path = mutation.path.filter(isNotRepeated);
      const edit = {
        mutation,
        path,
        order,
        literal: !hasWildcard(path),
        mayFail: mayFail(mutation),
      };
      const positions: number[] = [];
      addSteps(positions, edit, 0);
      // The root itself is never a target.
      return positions.filter((at) => at < path.length).map((at) => ({ edit, at }));
    });
    this.#empty = new EditState([], () => this.#empty);
    this.root = this.#state(cursors);
    let longest = 0;
    for (const { path } of mutations) {
      for (const segment of path) {
        if (segment.kind === "name") longest = Math.max(longest, segment.name.length);
      }
    }
    this.nameBytesMax = longest * escapedCharacterBytes + nameDelimiterBytes;
    this.measures = mutations.some(
      ({ kind, path }) =>
        kind !== "remove" &&
        !hasWildcard(path) &&
        path.some((segment, at) => at > 0 && segment.kind === "name" && /^\d+$/.test(segment.name)),
    );
  }

  /** Charges work to the budget. @throws invalid_mutations when the document exhausts it */
  spend(cursors: number): void {
    this.#derived += cursors;
    if (this.#derived <= derivedCursorsMax) return;
    const detail = "the mutations find too many places in this document; send several requests";
    throw failure("invalid_mutations", detail);
  }

  readonly #state = (cursors: readonly Cursor[]): EditState => {
    if (cursors.length === 0) return this.#empty;
    const cost = cursors.length + stateOverheadCursors;
    this.spend(cost);
    // Orders and positions are small numbers: as characters they make the cheapest key.
    let key = "";
    for (const { edit, at } of cursors) key += String.fromCharCode(edit.order, at);
    const known = this.#states.get(key);
    if (known !== undefined) return known;
    this.#cursors += cost;
    if (this.#cursors > cachedCursorsMax) this.#forget(cost);
    const state = new EditState(cursors, this.#state);
    this.#states.set(key, state);
    return state;
  };

  /** Clears the cache. States in use stay valid and derive their children again. */
  #forget(cursors: number): void {
    for (const state of this.#states.values()) state.forget();
    this.#states.clear();
    this.#cursors = cursors;
  }
}

/** Finds or makes the state of a list of cursors (in the order of their edits). */
type StateMaker = (cursors: readonly Cursor[]) => EditState;

interface Creator {
  readonly cursor: number;
  /** The next path segment as an array index, if it is one. */
  readonly index: number | undefined;
}

interface Named {
  /** Indexes into the state's cursors. */
  readonly cursors: number[];
  member: EditState | undefined;
  element: EditState | undefined;
}

/**
 * The edits that affect one value, derived lazily from those of its parent: a state of an automaton
 * over paths. It lets one pass over the document produce the same result as applying the mutations
 * one after the other.
 */
export class EditState {
  readonly cursors: readonly Cursor[];
  /**
   * Index of the first cursor of the first edit that replaces or removes the value (set, remove,
   * file); undefined when the value stays, though it may change inside.
   */
  readonly replacedAt: number | undefined;
  /** True if an edit that can fail applies here or below. */
  readonly mayFail: boolean;
  /** The first increment of this value itself. */
  readonly addHere: Edit | undefined;
  /** Cursors of wildcard-free edits that create missing values below this one. */
  readonly creators: readonly Creator[];
  readonly #make: StateMaker;
  #byName: Map<string, Named> | undefined;
  /** Indexes of the cursors that are at a wildcard. */
  #wild: number[] = [];
  #upTo: Map<number, EditState> | undefined;
  #asMember: EditResult | undefined;
  #asElement: EditResult | undefined;
  #otherMember: EditState | undefined;
  #otherElement: EditState | undefined;

  constructor(cursors: readonly Cursor[], make: StateMaker) {
    this.cursors = cursors;
    this.#make = make;
    const creators: Creator[] = [];
    let replacingEdit: Edit | undefined;
    let addHere: Edit | undefined;
    let someMayFail = false;
    for (let cursor = 0; cursor < cursors.length; cursor += 1) {
      const { edit, at } = cursors[cursor] as Cursor;
      const isAdd = edit.mutation.kind === "add";
      const segment = edit.path[at];
      someMayFail ||= edit.mayFail;
      if (segment === undefined && isAdd) addHere ??= edit;
      else if (segment === undefined) replacingEdit ??= edit;
      else if (edit.literal && edit.mutation.kind !== "remove" && segment.kind === "name") {
        creators.push({ cursor, index: indexOfName(segment.name) });
      }
    }
    this.mayFail = someMayFail;
    this.addHere = addHere;
    this.creators = creators;
    // The edit's other cursors point inside the replaced value, so they are cut off too.
    this.replacedAt = replacingEdit && cursors.findIndex(({ edit }) => edit === replacingEdit);
  }

  /** True when no mutation affects this value or anything in it. */
  get isEmpty(): boolean {
    return this.cursors.length === 0;
  }

  /** True when an array here must be measured before its first element can be written. */
  get needsLength(): boolean {
    return this.creators.some(({ index }) => index !== undefined);
  }

  /** True when some path names this member explicitly. */
  names(name: string): boolean {
    return this.#names().has(name);
  }

  member(name: string): EditState {
    const named = this.#names().get(name);
    if (named === undefined) return this.otherMember();
    named.member ??= this.#derive(merged(named.cursors, this.#wild), ({ edit, at }) =>
      memberSteps(edit, [at], name),
    );
    return named.member;
  }

  /** The state of a member that no path names explicitly. */
  otherMember(): EditState {
    this.#names();
    this.#otherMember ??= this.#derive(this.#wild, ({ edit, at }) => memberSteps(edit, [at], ""));
    return this.#otherMember;
  }

  element(index: number): EditState {
    const named = this.#names().get(String(index));
    if (named === undefined) {
      this.#otherElement ??= this.#derive(this.#wild, ({ edit, at }) =>
        elementSteps(edit, at, undefined),
      );
      return this.#otherElement;
    }
    named.element ??= this.#derive(merged(named.cursors, this.#wild), ({ edit, at }) =>
      elementSteps(edit, at, index),
    );
    return named.element;
  }

  /** The state with only the edits before cursor `end`. */
  upTo(end: number): EditState {
    let state = this.#upTo?.get(end);
    if (state === undefined) {
      state = this.#make(this.cursors.slice(0, end));
      this.#upTo ??= new Map();
      this.#upTo.set(end, state);
    }
    return state;
  }

  /** The value that results from the edit at `replacedAt` and all later ones. */
  result(isElement: boolean): EditResult {
    if (isElement) {
      this.#asElement ??= this.#result(true);
      return this.#asElement;
    }
    this.#asMember ??= this.#result(false);
    return this.#asMember;
  }

  #result(isElement: boolean): EditResult {
    return replay(this.cursors.slice(this.replacedAt ?? 0), opaqueScalar, isElement);
  }

  /**
   * The first cursor whose edit would turn an array of `length` elements into an object, by naming
   * a member or an index past the end. Undefined when the array stays an array.
   */
  conversionCursor(length: number): number | undefined {
    const converts = ({ index }: Creator): boolean => index === undefined || index >= length;
    return this.creators.find(converts)?.cursor;
  }

  /** The object that replaces an empty array, built by the edits from cursor `from` on. */
  convertedValue(from: number): BuiltValue | undefined {
    return replay(this.cursors.slice(from), new Map()).value;
  }

  /** Forgets derived states, so that they may be freed. */
  forget(): void {
    this.#byName = undefined;
    this.#upTo = undefined;
    this.#otherMember = undefined;
    this.#otherElement = undefined;
  }

  #names(): ReadonlyMap<string, Named> {
    if (this.#byName !== undefined) return this.#byName;
    const byName = new Map<string, Named>();
    this.#wild = [];
    for (const [index, { edit, at }] of this.cursors.entries()) {
      const segment = edit.path[at];
      if (segment === undefined) continue;
      if (segment.kind !== "name") this.#wild.push(index);
      else if (byName.get(segment.name)?.cursors.push(index) === undefined) {
        byName.set(segment.name, { cursors: [index], member: undefined, element: undefined });
      }
    }
    this.#byName = byName;
    return byName;
  }

  #derive(indexes: readonly number[], steps: (cursor: Cursor) => number[]): EditState {
    const cursors: Cursor[] = [];
    for (const index of indexes) {
      const cursor = this.cursors[index] as Cursor;
      const { edit } = cursor;
      for (const at of steps(cursor)) {
        if (!endsWith(cursors, edit, at)) cursors.push({ edit, at });
      }
    }
    return this.#make(cursors);
  }
}

/** True when the cursor is already in the list, where those of its edit come last. */
function endsWith(cursors: readonly Cursor[], edit: Edit, at: number): boolean {
  for (let last = cursors.length - 1; cursors[last]?.edit === edit; last -= 1) {
    if (cursors[last]?.at === at) return true;
  }
  return false;
}

/** Merges two ascending lists. */
function merged(a: readonly number[], b: readonly number[]): number[] {
  return b.length === 0 ? [...a] : [...a, ...b].sort((one, other) => one - other);
}
