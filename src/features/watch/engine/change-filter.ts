/** What a change stream watches: the checked request, and the records and events that match it. */

import { parseDecimal } from "../../../api/decimals.ts";
import { failure } from "../../../api/errors.ts";
import {
  acquiredKeyText,
  foldKey,
  isXidText,
  keyBytesMax,
  normalizeKey,
  normalizeNamespace,
  shown,
  unprintableIn,
} from "../../../api/names.ts";
import type { ChangesRequest } from "../../../api/observation.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { KeyNames } from "../../../engine/keys/checked-requests.ts";
import { hasData } from "../../../engine/keys/key-lookup.ts";
import { recordName, recordPrefix } from "../../../engine/keys/key-record.ts";
import {
  type KeyRange,
  type WalkPorts,
  walkRecords,
} from "../../../engine/keys/leases/known-leases.ts";
import type { ChangeDraft } from "../../../ports/engine-ports.ts";

/** A checked {@link ChangesRequest}. */
export type ChangeFilter = ReturnType<typeof checkChanges>;

/** @throws invalid_observation, invalid_namespace, invalid_key, invalid_version */
export function checkChanges(request: ChangesRequest, { defaultNamespace, isExact }: KeyNames) {
  const { key, prefix, queue, txnId } = request;
  const subjects = [key, prefix, queue, txnId].filter((subject) => subject !== undefined);
  if (subjects.length > 1) {
    throw failure("invalid_observation", "watch one of: a key, a prefix, a queue, a transaction");
  }
  const fromVersion = parseDecimal(request.fromVersion, "invalid_version", "the version");
  const followsStates = key !== undefined || prefix !== undefined;
  if (fromVersion !== undefined && !followsStates) {
    throw failure("invalid_observation", "only a key or a prefix can be watched from a version on");
  }
  if (txnId !== undefined && !isXidText(txnId.trim())) {
    throw failure("invalid_observation", `"${txnId.slice(0, 40)}" is not an xid`);
  }
  const isNamed = (request.namespace ?? "").trim() !== "" || followsStates || queue !== undefined;
  const namespace = isNamed ? normalizeNamespace(request.namespace, defaultNamespace) : undefined;
  const normalize = key === undefined ? normalizePrefix : normalizeKey;
  const spelled = key ?? prefix ?? "";
  const acquired = namespace === undefined ? spelled : acquiredKeyText(spelled, namespace);
  const last: string = normalize(acquired, isExact);
  const first: string = orUndefined(() => normalize(spelled, isExact)) ?? last;
  const rangeOf = (text: string): KeyRange => ({
    name: namespace === undefined ? recordPrefix : recordName(namespace, text),
    isPrefix: key === undefined,
  });
  return {
    namespace,
    queue: queue?.trim().toLowerCase(),
    txnId: txnId?.trim(),
    after: request.after === "" ? undefined : request.after,
    fromVersion,
    /** True when the stream must report the latest state of these keys, even after a gap. */
    followsStates,
    /** The records that can match the filter as it is spelled. */
    records: rangeOf(first),
    /** Those that can match it without its namespace prefix, if it has one. */
    unprefixed: first === last ? undefined : rangeOf(last),
  };
}

/**
 * As a read does, a stream keeps to the spelling if that has data. Otherwise it also follows the
 * keys without the namespace prefix, because either may be written next. @throws store errors
 */
export async function narrowed(ports: WalkPorts, filter: ChangeFilter): Promise<ChangeFilter> {
  for await (const page of walkRecords(ports, filter.records)) {
    if (page.some(({ record }) => hasData(record))) return { ...filter, unprefixed: undefined };
  }
  return filter;
}

/** The records that can match the filter, each once. */
export async function* filteredRecords(
  ports: WalkPorts,
  { records, unprefixed }: ChangeFilter,
): ReturnType<typeof walkRecords> {
  if (!isIn(unprefixed, records.name)) yield* walkRecords(ports, records);
  if (unprefixed !== undefined) yield* walkRecords(ports, unprefixed);
}

function isIn(range: KeyRange | undefined, name: string): boolean {
  return range?.isPrefix === true ? name.startsWith(range.name) : name === range?.name;
}

function normalizePrefix(raw: string, isExact: boolean): string {
  const segments = (isExact ? raw : foldKey(raw)).trim().replace(/^\//, "").split("/");
  const text = segments.map((segment) => segment.trim()).join("/");
  const isLong = Buffer.byteLength(text) > keyBytesMax;
  const fault = isLong ? `is longer than ${keyBytesMax} bytes` : unprintableIn(text);
  if (fault === undefined) return text;
  throw failure("invalid_key", `the prefix "${shown(text)}" ${fault}`);
}

export function matches(filter: ChangeFilter, change: ChangeDraft): boolean {
  const { namespace, queue, txnId } = filter;
  // A transaction can span namespaces, so its decision ignores the namespace filter.
  if (change.kind === "txn_decided" && txnId !== undefined) return change.txnId === txnId;
  if (namespace !== undefined && change.namespace !== namespace) return false;
  if (filter.followsStates) {
    if (change.key === undefined) return false;
    const name = recordName(namespace ?? "", change.key);
    return isIn(filter.records, name) || isIn(filter.unprefixed, name);
  }
  if (queue !== undefined) return change.queue === queue;
  return txnId === undefined || change.txnId === txnId;
}
