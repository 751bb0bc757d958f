/**
 * Lists stored names for shell completion without a full scan: one page of names if they fit into
 * the response, otherwise one lookup for each common prefix.
 */

import { failure } from "../api/errors.ts";
import { foldKey, keyBytesMax, normalizeNamespace } from "../api/names.ts";
import {
  type NameKind,
  type NamesRequest,
  type NamesResult,
  nameKinds,
  namesDefault,
  namesMax,
} from "../api/observation.ts";
import type { ScanScheduler } from "../ports/scan-scheduler.ts";
import type { Store } from "../ports/store.ts";
import { isInternalKey, recordPrefix } from "./keys/key-record.ts";
import { deadLetterPrefix, messagePrefix } from "./queues/message.ts";
import { callStore } from "./store-failure.ts";
import { txnPrefix } from "./transactions/txn-record.ts";

/** Sorts after every character that a name may contain. */
const behindAllNames = "\u{10ffff}";

/** Characters of a prefix: no name is longer than a key. */
const prefixLengthMax = keyBytesMax;

interface ListingPorts {
  readonly store: Store;
  readonly scans: ScanScheduler;
}

interface Listing extends ListingPorts {
  /** The store prefixes of this kind of name. */
  readonly roots: readonly string[];
  readonly prefix: string;
  readonly limit: number;
  readonly signal: AbortSignal | undefined;
}

/** @throws invalid_observation, invalid_namespace */
export async function storedNames(
  { store, scans, defaultNamespace }: ListingPorts & { readonly defaultNamespace: string },
  request: NamesRequest,
  signal: AbortSignal | undefined,
  isExact = false,
): Promise<NamesResult> {
  const kind = checkKind(request.kind);
  const { limit = namesDefault } = request;
  const { prefix: typed = "" } = request;
  const prefix = isExact && kind === "key" ? typed : foldKey(typed);
  if (!Number.isInteger(limit) || limit < 1 || limit > namesMax) {
    throw failure("invalid_observation", `1 to ${namesMax} names can be asked for, not ${limit}`);
  }
  if (prefix.length > prefixLengthMax) {
    const detail = `a prefix has at most ${prefixLengthMax} characters`;
    throw failure("invalid_observation", detail);
  }
  const namespace = normalizeNamespace(request.namespace, defaultNamespace);
  const listing = { store, scans, roots: rootsOf(kind, namespace), prefix, limit, signal };
  const found = kind === "key" ? await keysOf(listing) : await firstSegments(listing);
  return { names: found.sort().slice(0, limit), more: found.length > limit };
}

function checkKind(text: string | undefined): NameKind {
  const kind = nameKinds.find((known) => known === text);
  if (kind !== undefined) return kind;
  throw failure("invalid_observation", `kind must be one of ${nameKinds.join(", ")}`);
}

function rootsOf(kind: NameKind, namespace: string): readonly string[] {
  if (kind === "key") return [`${recordPrefix}${namespace}/`];
  if (kind === "txn") return [txnPrefix];
  if (kind === "namespace") return [recordPrefix, messagePrefix, deadLetterPrefix];
  return [`${messagePrefix}${namespace}/`, `${deadLetterPrefix}${namespace}/`];
}

/** Whole keys if all fit within the limit, otherwise their common prefixes. */
async function keysOf(listing: Listing): Promise<string[]> {
  const { store, roots, prefix, limit } = listing;
  const [root = ""] = roots;
  const page = await callStore(() => store.list(root + prefix, { limit }));
  const keys = page.more
    ? await segments(listing)
    : page.names.map((name) => name.slice(root.length));
  return keys.filter((key) => !isInternalKey(key));
}

/** Every namespace with a key, sorted: one look-up for each, however many keys they have. */
export async function storedNamespaces(
  { store, scans }: ListingPorts,
  signal: AbortSignal | undefined,
): Promise<readonly string[]> {
  const all = { roots: [recordPrefix], prefix: "", limit: Number.POSITIVE_INFINITY };
  return (await firstSegments({ store, scans, signal, ...all })).sort();
}

/** The distinct names up to their next slash, without the slash. */
async function firstSegments(listing: Listing): Promise<string[]> {
  return (await segments(listing)).map((segment) => segment.replace(/\/$/, ""));
}

/** The distinct names up to and including their next slash; over `limit` if there are more. */
async function segments(listing: Listing): Promise<string[]> {
  const { store, scans, roots, prefix, limit, signal } = listing;
  const pacer = scans.newPacer();
  const found = new Set<string>();
  for (const root of roots) {
    let after: string | undefined;
    for (let lookups = 0; lookups <= limit; lookups += 1) {
      await pacer.restIfDue();
      signal?.throwIfAborted();
      const { names } = await callStore(() => store.list(root + prefix, { limit: 1, after }));
      const name = names[0]?.slice(root.length);
      if (name === undefined) break;
      const slash = name.indexOf("/", prefix.length);
      const segment = slash === -1 ? name : name.slice(0, slash + 1);
      found.add(segment);
      after = root + segment + (slash === -1 ? "" : behindAllNames);
    }
  }
  return [...found];
}
