import type { DescribeResult, KeyAddress, KeyMetadata, StatusResult } from "../api/lockd.ts";
import type { EngineParts } from "./engine-parts.ts";
import { isUndecided, leaseEndMs, runningLease } from "./lease/lease-rules.ts";
import { absentRecord, recordName } from "./record/key-record.ts";
import { requireKey } from "./requests/checked.ts";

/** A key's metadata for responses; default values are left out. */
export function metadataOf(queryHidden: boolean | undefined): KeyMetadata {
  return queryHidden === true ? { queryHidden: true } : {};
}

/** The public description of a key; needs no lease. */
export async function describeKey(
  parts: EngineParts,
  request: KeyAddress,
): Promise<DescribeResult> {
  return (await look(parts, request)).description;
}

/** The description of a key plus the status of its lease. */
export async function keyStatus(parts: EngineParts, request: KeyAddress): Promise<StatusResult> {
  const { clock, store } = parts.options;
  const { name, record, running, description, isInDoubt } = await look(parts, request);
  return {
    ...description,
    held: running !== undefined,
    acquiredAtUnix: running?.acquiredAtUnix,
    fencingToken: record.fencingToken,
    txnId: running?.txnId,
    remainingMs: running && Math.max(0, leaseEndMs(running) - clock.wallMs()),
    waiters: store.capabilities.exclusive ? parts.room().waiting(name) : undefined,
    staged: record.staged !== undefined && running !== undefined,
    ...(isInDoubt && { inDoubt: true }),
  };
}

async function look({ options, shell }: EngineParts, request: KeyAddress) {
  const { namespace, key } = requireKey(request, options.defaultNamespace);
  const name = recordName(namespace, key);
  const record = (await shell.read(name)) ?? absentRecord;
  const nowUnix = shell.nowUnix();
  // A lease keeps its key for as long as other islands may have committed what it has staged.
  const isInDoubt = record.lease?.shared === true && isUndecided(name, record, nowUnix);
  const running = isInDoubt ? record.lease : runningLease(record, nowUnix);
  const { lease, staged } = record;
  const description: DescribeResult = {
    namespace,
    key: request.key ?? key,
    owner: lease?.owner,
    leaseId: lease?.id,
    expiresAtUnix: lease?.expiresAtUnix,
    version: record.version,
    stateEtag: record.state?.etag,
    updatedAtUnix: record.updatedAtUnix === 0 ? undefined : record.updatedAtUnix,
    // Show the staged value, unless its lease has expired.
    metadata: metadataOf((running && staged?.queryHidden) ?? record.queryHidden),
  };
  return { name, record, running, description, isInDoubt };
}
