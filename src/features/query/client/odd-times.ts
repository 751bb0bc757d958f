/**
 * Finds values that a time comparison silently skips. It is false for `01.03.2025` or `1740823200`,
 * so such documents would be missing from a result without any hint.
 */
import type { LockdCall } from "../../../api/lockd.ts";
import type { Queries, QueryRequest } from "../../../api/queries.ts";
import { plainText } from "../../../platform/text.ts";
import { checkSelector } from "../lql/selector/check-selector.ts";
import type { SelectorNode } from "../lql/selector/selector.ts";
import { parseTemporal } from "../lql/temporal.ts";

/**
 * Limits the search: proving that there is no such value reads every document, which a hint is not
 * worth.
 */
const searchMsMax = { afterRows: 250, afterNone: 1_000 };

/** A note about a document whose time cannot be compared, if one is found. Never rejects. */
export async function oddTimeNote(
  queries: Pick<Queries, "keys">,
  { namespace, engine, selector }: QueryRequest,
  call: LockdCall,
  hasRows = false,
): Promise<string | undefined> {
  const fields = new Set(timeFields(checkSelector(selector).root));
  if (fields.size === 0) return undefined;
  const limit = AbortSignal.timeout(hasRows ? searchMsMax.afterRows : searchMsMax.afterNone);
  const signal = call.signal === undefined ? limit : AbortSignal.any([call.signal, limit]);
  for (const field of fields) {
    // Without a digit, as in "" or "never", it is not meant as a time.
    const hasDigit = { contains: { field, any: [..."0123456789"] } };
    const odd = { and: [hasDigit, { not: { date: { field, gte: "0000-01-01" } } }] };
    const request = { namespace, engine, selector: odd, limit: 1 };
    const page = await queries.keys(request, { ...call, signal }).catch(() => undefined);
    if (page === undefined) return undefined;
    const [key] = page.keys;
    if (key === undefined) continue;
    const others = page.cursor === undefined ? "" : " and others";
    return plainText(
      `${field} of ${key}${others} is not compared: a time must be text such as 2025-03-01, ` +
        "2025-03-01 10:00:00 or 2025-03-01T10:00:00+02:00",
    );
  }
  return undefined;
}

function timeFields(node: SelectorNode): string[] {
  if (node.kind === "and" || node.kind === "or") return node.nodes.flatMap(timeFields);
  if (node.kind === "not") return timeFields(node.node);
  const isTime =
    node.kind === "date" ||
    (node.kind === "range" && node.sort === "temporal") ||
    (node.kind === "eq" && parseTemporal(node.value ?? "") !== undefined);
  return isTime ? [node.field] : [];
}
