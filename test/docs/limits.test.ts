/** Every number in the tables of limits is the one in the source. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";

const read = (file: string): string =>
  readFileSync(path.join(import.meta.dirname, "../..", file), "utf8");

/**
 * The beginning of each row, then a file below `src/` and its constants in the row's order. Most
 * constants are private to their file, so they are read from its text. `name-2` is the
 * constant less 2.
 */
const sources = `
a namespace | api/names namespaceBytesMax
a key | api/names keyBytesMax
an owner | engine/limits ownerLengthMax
an idempotency key | engine/keys/leases/grant idempotencyKeyLengthMax
the TTL of a lease or delivery | engine/limits leaseTtlSecondsMaxDefault
a state | engine/limits jsonBytesMaxDefault
nesting of a state | engine/limits jsonDepthMax
YAML | cli/input/yaml-json yamlBytesMax tokensMax
aliases in YAML input | cli/input/yaml-json aliasesMax aliasedLengthMax
the body and the result | engine/limits jsonBytesMaxDefault
the body of a mutate | server/endpoints/keys mutateBodyBytesMax
one stored record | ports/store recordBytesMax
attachments of a key | engine/keys/attachments/stage-attachment attachmentsPerKeyMax
an attachment | engine/keys/attachments/engine-attachments attachmentBytesMaxDefault
the name of an attachment | engine/keys/attachments/engine-attachments attachmentNameBytesMax
its content type | engine/keys/attachments/engine-attachments attachmentTypeLengthMax
the name of a queue | api/names queueBytesMax
a text that .lockd subscribe. | cli/queue/receive textBytesMax
a line that .lockd subscribe. | cli/queue/receive wholeLineBytesMax
a line of .enqueue | cli/input/input-text lineBytesMax
the payload of a schedule | api/schedules schedulePayloadBytesMax
the attributes of a message | engine/queues/requests attributesBytesMax
the attributes of a schedule | engine/queues/schedules scheduleAttributesBytesMax
the content type of a message | engine/queues/requests contentTypeLengthMax
the name of a group | engine/queues/requests groupBytesMax
a dedupe key | engine/queues/requests dedupeKeyBytesMax
a dedupe window | engine/queues/requests dedupeWindowSecondsMax
a priority | engine/queues/requests priorityMax
time that a stalled server | api/message-batch repeatWindowMs-30000 repeatMarginMs
messages, groups, dedupe keys and source ids | api/message-batch batchRecordsMax
acks in one batch | api/message-batch ackBatchMax
a payload in a batch | api/message-batch inlinePayloadBytesMax
a job's result | api/job-outcomes resultBytesMax
a job's progress | api/job-outcomes progressBytesMax
a message's last error | api/last-error lastErrorBytesMax
messages in one dequeue | engine/queues/requests deliveryPageMax
rows in a list of queues | engine/queues/requests queueRowsMax
participants of a transaction | api/participant-limit txnParticipantsMax
unchanged keys in a transaction | ports/store batchStepsMax-2 batchBytesMax
a decider | api/deciders deciderLengthMax
a backend hash | engine/transactions/checked-txn backendHashLengthMax
rows in a list of transactions | engine/transactions/checked-txn txnListMax
the endpoint of an island | api/endpoints endpointLengthMax
a path | features/query/lql/path pathSegmentsMax pathLengthMax
clauses of a selector | features/query/lql/selector/selector selectorClausesMax
nesting of a selector | features/query/lql/selector/selector selectorNestingMax
path segments and listed values | features/query/lql/selector/selector selectorPartsMax
numbers in a selector that | features/query/platform/json/parse-keeping-digits preciseNumbersMax
rows in a page of a query | features/query/engine/query-request queryRowsMax
expressions of a mutate | features/query/lql/mutation/lql-text mutationsMax
separators in a block | features/query/lql/mutation/lql-text separatorsMax
segments of one path | features/query/lql/mutation/parse-mutations mutationPathSegmentsMax
segments of all its paths | features/query/lql/mutation/parse-mutations mutationSegmentsMax
segments of its paths with | features/query/lql/mutation/parse-mutations wildcardSegmentsMax
nesting of blocks | features/query/lql/mutation/parse-mutations blockDepthMax
text of nested blocks | features/query/lql/mutation/parse-mutations nestedBlockLengthMax
leases in a page | api/observation overviewLeasesMax
names in a list of keys | api/observation namesMax
a filter of the overview | features/watch/engine/overview overviewFilterLengthMax
a prefix for a list of names | api/names keyBytesMax
a .name. or .why. | features/mcp/tools nameLengthMax
a .text. or .result. | features/mcp/tools textLengthMax
.wait_seconds. | features/mcp/tools waitSecondsMax
the wait of one call | features/mcp/time-limits waitMsMax
a whole call | features/mcp/time-limits callMsMax
locks and tasks | features/mcp/agent holdingsMax
a note | features/mcp/notes noteBytesMax
text that a result quotes | features/mcp/results quotedTextMax
locks that | features/mcp/overview shownLocksMax
a bundle | platform/files/small-file bytesMax
the token of an invitation | features/islands/cli/setup/setup-flags tokenBytesMax
a statement of | runner/sql/sql-socket requestBytesMax
the document of | features/query/cli/mutations documentBytesInMemory
any text field in the body | server/limits textLengthMax
any list field | server/limits listItemsMax
the JSON body of a lease | server/limits bodyBytesMaxDefault
the body of a call | api/operations/transactions bodyBytesMax
the body of a query | features/query/server/endpoints queryBodyBytesMax
the body of an index flush | api/operations/queries flushBodyBytesMax
the body of a namespace's | api/operations/queries configBodyBytesMax
the body of a change | server/endpoints/keys metadataBodyBytesMax
values and field names | server/limits bodyValuesMax
values and field names | features/query/server/endpoints queryValuesMax
nesting of a JSON body | server/limits bodyDepthMax
expansion of a compressed body | server/http/content-coding factorMax freeBytes
parts before the payload | server/endpoints/queues enqueuePartsMax
unknown parts together | server/endpoints/queues skippedBytesMax
the headers of a part | platform/multipart/multipart-decoder partHeaderBytesMax
a multipart boundary | server/endpoints/queues boundaryLengthMax
parameters in a URL | server/http/query-string parametersMax
parameters that cannot be | server/http/query-string malformedParametersMax
URL and headers | server/limits headerBytesMax
URL and headers over HTTP/2 | server/http/http2-server headerListBytesMax
time to send the headers | server/limits headersTimeoutMs
a .pause in a body | server/http/stalled-bodies announced
a pause in a body of unknown | server/http/stalled-bodies unannounced
minimum progress of a body | server/http/stalled-bodies bytesMin
requests pipelined behind one | server/http/http1-server pipelinedRequestsMax
open calls on an HTTP/2 | server/websocket/upgrade callsMaxDefault
a WebSocket message | api/websocket/protocol messageBytesMax
values and field names | server/websocket/session messageValuesMax
calls in a WebSocket message | server/websocket/session messageCallsMax
a body that is read over | api/websocket/protocol packetBodyBytesMax
calls of one kind | client/transports/http/call-places all
calls that wait for a key | client/transports/http/call-places all
further ones | client/transports/http/call-places all
waiters for one key | engine/keys/leases/wait-queues waitersPerKeyMax
callers of one client that queue | client/leases/slots queuedCallersMax
waiters for all keys | engine/keys/leases/wait-queues waitersMax
consumers that wait | cli/serve/serve-options consumersMaxDefault
subscriptions and queue watches | engine/queues/queue-directory queueStreamsMax
event streams | features/watch/engine/engine-observation changeStreamsMax
running queries | features/query/engine/engine-queries queriesRunningMax
namespaces whose index is being | features/query/engine/engine-queries backgroundFlushesMax
the bodies of one certificate's | server/http/body-budgets heldBytesMax
Brotli bodies of one | server/http/body-budgets decodersMax
one certificate's share of the remaining | engine/pool certificateShare
time that a query | engine/pool stalledMsMax
an upload | client/transports/http/silence-limits uploadBytesPerMsMin longWorkMsMax
a change of a cluster's | client/transports/http/silence-limits longWorkMsMax
a download | client/transports/http/silence-limits longWorkMsMax
an acquire that waits | client/transports/http/silence-limits waiterCheckMsMin
a dequeue or subscription | client/retry/long-polls cautiousSecondsMax
a subscription or watch | client/transports/http/silence-limits idleStreamMsMax
`;

/** In the units of the constants; bits are a property of the number types, and have none. */
const units: Readonly<Record<string, number>> = {
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  TiB: 2 ** 40,
  s: 1_000,
  min: 60,
  days: 86_400,
  "%": 0.01,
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
    const [name, less = 0] = word.split("-");
    const value = new RegExp(`\\b${name}(?: =|:) (\\d[\\d_. *-]*)`).exec(source)?.[1];
    return word.includes("/") ? [] : [Number(runInNewContext(value ?? "NaN")) - Number(less)];
  });
}

test("the tables have the numbers of the source, and no others", () => {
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
