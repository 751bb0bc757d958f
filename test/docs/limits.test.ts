/** Every number in the table of limits is the one in the source. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";

const read = (file: string): string =>
  readFileSync(path.join(import.meta.dirname, "../..", file), "utf8");

/**
 * The beginning of each row, then a file below `src/` and its constants in the row's order. Most
 * constants are private to their file, so they are read from its text.
 */
const sources = `
a namespace | api/names namespaceBytesMax
a key; | api/names keyBytesMax queueStateKeyBytesMax
an owner | engine/limits ownerLengthMax
an idempotency key | engine/keys/leases/idempotency idempotencyKeyLengthMax
a lease or | engine/limits leaseTtlSecondsMaxDefault
a state | engine/limits jsonBytesMaxDefault jsonDepthMax
the body and the result | engine/limits jsonBytesMaxDefault
the body of a mutate | server/endpoints/keys mutateBodyBytesMax
one stored record | engine/ports/store recordBytesMax
attachments of | engine/keys/attachments/stage-attachment attachmentsPerKeyMax
an attachment | engine/keys/attachments/engine-attachments attachmentBytesMaxDefault
its name; | engine/keys/attachments/engine-attachments attachmentNameBytesMax \
  attachmentTypeLengthMax
the name of a queue | api/names queueBytesMax
attributes; | engine/queues/requests attributesBytesMax contentTypeLengthMax
a group; | engine/queues/requests groupBytesMax dedupeKeyBytesMax dedupeWindowSecondsMax
a priority | engine/queues/requests priorityMax
a last error | api/last-error lastErrorBytesMax
messages of one | engine/queues/requests deliveryPageMax
rows in a list of queues | engine/queues/requests queueRowsMax
participants | engine/transactions/decide-txn txnParticipantsMax
a backend hash | engine/transactions/checked-txn backendHashLengthMax
rows in a list of transactions | engine/transactions/checked-txn txnListMax
the endpoint | api/endpoints endpointLengthMax
a path | lql/path pathSegmentsMax pathLengthMax
clauses | lql/selector/selector selectorClausesMax selectorNestingMax
its path segments | lql/selector/selector selectorPartsMax
its numbers | lql/json/parse-keeping-digits preciseNumbersMax
rows in a page | engine/query/query-request queryRowsMax
expressions | lql/mutation/lql-text mutationsMax separatorsMax
segments of one of its paths; in | lql/mutation/parse-mutations mutationPathSegmentsMax \
  mutationSegmentsMax wildcardSegmentsMax
its nesting | lql/mutation/parse-mutations blockDepthMax nestedBlockLengthMax
leases in a page | api/observation overviewLeasesMax namesMax
a filter | engine/observe/overview overviewFilterLengthMax engine/observe/stored-names \
  prefixLengthMax
any text | server/limits textLengthMax
any list | server/limits listItemsMax
the JSON body | server/limits bodyBytesMaxDefault
the body of a call | api/operations/transactions bodyBytesMax
the body of a query | server/endpoints/queries queryBodyBytesMax
the body of an index | api/operations/queries flushBodyBytesMax configBodyBytesMax
the body of a change | server/endpoints/keys metadataBodyBytesMax
values and member | server/limits bodyValuesMax server/endpoints/queries queryValuesMax
nesting of a JSON | server/limits bodyDepthMax
growth | server/http/content-coding factorMax freeBytes
parts before | server/endpoints/queues enqueuePartsMax skippedBytesMax
the headers of a part | platform/multipart/multipart-decoder partHeaderBytesMax \
  server/endpoints/queues boundaryLengthMax
parameters | server/http/query-string parametersMax malformedParametersMax
URL and headers | server/limits headerBytesMax server/http/http2-server headerListBytesMax
time for the headers | server/limits headersTimeoutMs
a .pause in a body | server/http/stalled-bodies announced unannounced
the least that a body | server/http/stalled-bodies bytesMin
requests pipelined | server/http/pipelines pipelinedRequestsMax
open calls | server/websocket/upgrade callsMaxDefault
a WebSocket message | api/websocket/protocol messageBytesMax server/websocket/session \
  messageValuesMax messageCallsMax
a body that is read | api/websocket/protocol frameBodyBytesMax
acquires that wait | engine/keys/leases/wait-queues waitersPerKeyMax waitersMax
consumers that wait | cli/serve/serve-plan consumersMaxDefault
subscriptions | engine/queues/queue-directory queueStreamsMax
streams of changes | engine/observe/engine-observation changeStreamsMax
running queries | engine/query/engine-queries queriesRunningMax
namespaces whose index | engine/query/index-flushes backgroundFlushesMax
the bodies of one | server/http/body-budgets heldBytesMax
Brotli bodies | server/http/body-budgets decodersMax
one certificate's | engine/pool certificateShare
time that a query | engine/pool stalledMsMax
`;

/** In the units of the constants; bits are a property of the number types, and have none. */
const units: Readonly<Record<string, number>> = {
  ...{ KiB: 2 ** 10, MiB: 2 ** 20, TiB: 2 ** 40 },
  ...{ s: 1_000, min: 60, days: 86_400, "%": 0.01 },
};

function numbersIn(cell: string): number[] {
  return [...cell.matchAll(/(\d+(?:,\d{3})*)(?: ([\w%]+))?/g)]
    .filter(([, , unit]) => unit !== "bits")
    .map(([, digits = "", unit = ""]) => Number(digits.replaceAll(",", "")) * (units[unit] ?? 1));
}

function constantsOf(words: string): number[] {
  let source = "";
  return words.split(/ +/).flatMap((word) => {
    if (word.includes("/")) source = read(`src/${word}.ts`);
    const value = new RegExp(`\\b${word}(?: =|:) (\\d[\\d_. *-]*)`).exec(source)?.[1];
    return word.includes("/") ? [] : [Number(runInNewContext(value ?? "NaN"))];
  });
}

test("the table has the numbers of the source, and no others", () => {
  const rows = [...read("docs/reference/limits.md").matchAll(/^\| (.+?) \| (.+?) \|/gm)]
    .map(([, what = "", limit = ""]) => ({ what, numbers: numbersIn(limit) }))
    .filter(({ numbers }) => numbers.length > 0);
  const expected = sources
    .trim()
    .split("\n")
    .map((line) => line.split(" | "))
    .map(([begin = "", words = ""]) => ({
      what: expect.stringMatching(`^${begin}`),
      numbers: constantsOf(words),
    }));
  expect(rows).toEqual(expected);
});
