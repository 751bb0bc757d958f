/**
 * The paths of all indexed documents, as a tree of numbered nodes with one root per namespace. All
 * elements of an array share one child node, whatever their position.
 */
import type Database from "better-sqlite3";
import { indexOfName, type Path, type PathSegment } from "../lql/path.ts";
import { prepareOnce } from "./index-database.ts";

/** Size of the path cache, which is cleared when full. */
const knownPathsMax = 50_000;

/** A wildcard clause that expands to more paths does not narrow the search. */
export const pathsPerClauseMax = 128;

/** A clause whose expansion visits more steps does not narrow the search. */
const pathStepsMax = 10_000;

/** The parent of every namespace's root. */
const noPath = 0;

/** The step from an array to its elements. */
export const elementStep = "[";

/** The step from an object to a field. */
export function fieldStep(name: string): string {
  return `.${name.toWellFormed()}`;
}

export class StoredPaths {
  readonly #known = new Map<string, number>();
  readonly #find: Database.Statement<unknown[], { id: number }>;
  readonly #insert: Database.Statement;
  readonly #children: Database.Statement<unknown[], { step: string; id: number }>;

  constructor(db: Database.Database) {
    this.#find = db.prepare("SELECT id FROM paths WHERE parent = ? AND step = ?");
    this.#insert = db.prepare("INSERT INTO paths(parent, step) VALUES(?, ?)");
    this.#children = prepareOnce(db, "SELECT step, id FROM paths WHERE parent = ? LIMIT ?");
  }

  find(path: number, step: string): number | undefined {
    const name = `${path} ${step}`;
    const known = this.#known.get(name);
    if (known !== undefined) return known;
    const id = this.#find.get(path, step)?.id;
    if (id !== undefined) this.#remember(name, id);
    return id;
  }

  /** The id of a child path, inserted if it is new. Ids are never reused. */
  child(path: number, step: string): number {
    const found = this.find(path, step);
    if (found !== undefined) return found;
    const id = Number(this.#insert.run(path, step).lastInsertRowid);
    this.#remember(`${path} ${step}`, id);
    return id;
  }

  root(namespace: string): number {
    return this.child(noPath, namespace);
  }

  /** Every step below a path; undefined when there are more than `limit`. */
  children(path: number, limit: number): { step: string; id: number }[] | undefined {
    const children = this.#children.all(path, limit + 1);
    return children.length > limit ? undefined : children;
  }

  /** Call after a rollback, which frees the ids that the transaction assigned. */
  forget(): void {
    this.#known.clear();
  }

  #remember(name: string, id: number): void {
    if (this.#known.size >= knownPathsMax) this.#known.clear();
    this.#known.set(name, id);
  }
}

/** Expands a selector's path to the ids of stored paths; undefined when there are too many. */
export function pathsOf(path: Path, root: number, stored: StoredPaths): number[] | undefined {
  const found = new Set<number>();
  const seen = new Set<string>();
  let steps = 0;
  /** Returns false when a limit is exceeded. */
  const visit = (node: number, at: number): boolean => {
    const segment = path[at];
    if (segment === undefined) {
      found.add(node);
      return found.size <= pathsPerClauseMax;
    }
    if (segment.kind === "name") {
      const below = [stored.find(node, fieldStep(segment.name))];
      if (indexOfName(segment.name) !== undefined) below.push(stored.find(node, elementStep));
      return below.every((id) => id === undefined || visit(id, at + 1));
    }
    const visited = `${node} ${at}`;
    if (seen.has(visited)) return true;
    seen.add(visited);
    if (segment.kind === "descendants" && !visit(node, at + 1)) return false;
    const children = stored.children(node, pathStepsMax - steps);
    if (children === undefined) return false;
    steps += children.length;
    const next = segment.kind === "descendants" ? at : at + 1;
    return children.every(({ step, id }) => !leads(segment, step) || visit(id, next));
  };
  return visit(root, 0) ? [...found] : undefined;
}

function leads(segment: PathSegment, step: string): boolean {
  if (segment.kind === "members") return step !== elementStep;
  if (segment.kind === "elements") return step === elementStep;
  return true;
}
