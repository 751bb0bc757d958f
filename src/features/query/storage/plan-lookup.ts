/** Executes an index plan against the terms; gives up when it finds too many documents. */

import type Database from "better-sqlite3";
import { byBytes } from "../../../platform/bytes/buffers.ts";
import { prepareOnce } from "./index-database.ts";
import type { Probe, QueryPlan } from "./query-plan.ts";
import { pathsOf, type StoredPaths } from "./stored-paths.ts";
import { mayBeTruncated, termKinds, trigramQuery } from "./term.ts";

/** Clauses looked up per selector; the rest are left to the matcher. */
const clausesLookedUpMax = 64;

/** With this few candidates, matching them is cheaper than looking up another clause. */
const fewDocuments = 32;

type Lookup = Extract<QueryPlan, { readonly kind: "lookup" }>;

/** Ids of documents; undefined: too many, every document is a candidate. */
type DocumentSet = ReadonlySet<number> | undefined;

/** The namespace to search, and the number of candidates at which to give up. */
interface LookupScope {
  readonly ns: number;
  readonly root: number;
  readonly documentsMax: number;
  /** Clauses looked up so far. */
  lookups: number;
}

/** Rough ranking of probes by cost and result size; the cheapest runs first. */
const probeCosts = { text: 0, range: 2, prefix: 1, part: 3, present: 4 } as const;

function costOf(plan: QueryPlan): number {
  if (plan.kind === "all") return Number.POSITIVE_INFINITY;
  if (plan.kind !== "lookup") return 2;
  const costs = plan.probes.map((probe) =>
    probe.kind === "range" && probe.from === probe.to ? 0 : probeCosts[probe.kind],
  );
  return costs.reduce<number>((highest, cost) => Math.max(highest, cost), 0);
}

/** Most keys that `fewKeys` fetches per probe; larger results are collected as ids. */
const fewKeysMax = 128;

export class PlanLookup {
  readonly #statements: ReturnType<typeof prepare>;
  readonly #paths: StoredPaths;

  constructor(db: Database.Database, paths: StoredPaths) {
    this.#statements = prepare(db);
    this.#paths = paths;
  }

  documents(plan: QueryPlan, scope: LookupScope): DocumentSet {
    switch (plan.kind) {
      case "all":
        return undefined;
      case "every":
        return this.#every(plan.of, scope);
      case "some":
        return this.#some(plan.of, scope);
      case "lookup":
        return this.#lookup(plan, scope);
    }
  }

  /**
   * Fast path for equality lookups: the keys in byte order, with one statement per representation
   * of the value. Undefined for any other plan, or when there are too many keys.
   */
  fewKeys(plan: QueryPlan, { root }: Pick<LookupScope, "root">): readonly string[] | undefined {
    if (plan.kind !== "lookup" || !plan.probes.every(isEquality)) return undefined;
    const paths = pathsOf(plan.path, root, this.#paths);
    if (paths === undefined) return undefined;
    const found: string[] = [];
    for (const path of paths) {
      for (const probe of plan.probes) {
        const keys = this.#keysOf(path, probe);
        if (keys.length > fewKeysMax) return undefined;
        found.push(...keys);
      }
    }
    return found.sort(byBytes).filter((key, at) => at === 0 || key !== found[at - 1]);
  }

  #keysOf(path: number, probe: Probe): readonly string[] {
    const { keysOfText, keysOfNumber } = this.#statements;
    if (probe.kind === "text") return keysOfText.all(path, probe.text, fewKeysMax + 1);
    if (probe.kind !== "range") return [];
    return keysOfNumber.all(path, probe.of, probe.from, fewKeysMax + 1);
  }

  #every(plans: readonly QueryPlan[], scope: LookupScope): DocumentSet {
    let result: DocumentSet;
    for (const plan of [...plans].sort((one, other) => costOf(one) - costOf(other))) {
      if (result !== undefined && result.size <= fewDocuments) return result;
      const found = this.documents(plan, scope);
      if (found === undefined) continue;
      result = result?.intersection(found) ?? found;
    }
    return result;
  }

  #some(plans: readonly QueryPlan[], scope: LookupScope): DocumentSet {
    const union = new Set<number>();
    for (const plan of plans) {
      const found = this.documents(plan, scope);
      if (found === undefined) return undefined;
      for (const id of found) union.add(id);
      if (union.size > scope.documentsMax) return undefined;
    }
    return union;
  }

  #lookup({ path, probes }: Lookup, scope: LookupScope): DocumentSet {
    const { ns, root, documentsMax } = scope;
    scope.lookups += 1;
    if (scope.lookups > clausesLookedUpMax) return undefined;
    const paths = pathsOf(path, root, this.#paths);
    if (paths === undefined) return undefined;
    const limit = documentsMax + 1;
    const found = new Set<number>();
    /** Returns false once there are too many documents. */
    const add = (ids: readonly number[] | undefined): boolean => {
      for (const id of ids ?? []) found.add(id);
      return ids !== undefined && ids.length <= documentsMax && found.size <= documentsMax;
    };
    for (const probe of probes) {
      const query = probe.kind === "part" ? trigramQuery(probe.text) : undefined;
      // Trigrams are not stored by path, but a path that no document has cannot match.
      const isAdded =
        query === undefined
          ? paths.every((id) => add(this.#probe(id, probe, limit)))
          : paths.length === 0 || add(this.#statements.trigrams.all(query, ns, limit));
      if (!isAdded) return undefined;
    }
    return found;
  }

  /** Document ids; undefined when there are too many. */
  #probe(path: number, probe: Probe, limit: number): number[] | undefined {
    const { text, between, range, present, texts } = this.#statements;
    switch (probe.kind) {
      case "text":
        return text.all(path, probe.text, limit);
      case "prefix":
        return between.all(path, probe.text, `${probe.text}\u{10ffff}`, limit);
      case "range":
        return range.all(path, probe.of, probe.from, probe.to, limit);
      case "present":
        return present.all(path, probe.of, limit);
      case "part": {
        const rows = texts.all(path, limit);
        if (rows.length === limit) return undefined;
        return rows
          .filter(([, value]) => value.includes(probe.text) || mayBeTruncated(value))
          .map(([doc]) => doc);
      }
    }
  }
}

function isEquality(probe: Probe): boolean {
  return probe.kind === "text" || (probe.kind === "range" && probe.from === probe.to);
}

function prepare(db: Database.Database) {
  const column = <Value>(sql: string) => prepareOnce<Value>(db, `${sql} LIMIT ?`).pluck();
  const documents = "SELECT doc FROM terms WHERE path = ?";
  const ofText = `kind = ${termKinds.text}`;
  const keys = "SELECT key FROM terms CROSS JOIN docs ON docs.id = doc WHERE path = ?";
  return {
    keysOfText: column<string>(`${keys} AND ${ofText} AND value = ?`),
    keysOfNumber: column<string>(`${keys} AND kind = ? AND value = ?`),
    text: column<number>(`${documents} AND ${ofText} AND value = ?`),
    between: column<number>(`${documents} AND ${ofText} AND value >= ? AND value < ?`),
    range: column<number>(`${documents} AND kind = ? AND value >= ? AND value <= ?`),
    present: column<number>(`${documents} AND kind = ?`),
    texts: prepareOnce<[number, string]>(
      db,
      `SELECT doc, value FROM terms WHERE path = ? AND ${ofText} LIMIT ?`,
    ).raw(),
    trigrams: column<number>(
      "SELECT doc FROM grams JOIN texts ON texts.id = grams.rowid WHERE grams MATCH ? AND ns = ?",
    ),
  };
}
