import type { Call } from "./raw-http.ts";

const lease = { "x-lease-id": "l", "x-fencing-token": "1" };
const participants = JSON.stringify({ participants: [{ namespace: "a" }, { namespace: "b" }] });
const form = {
  headers: { "content-type": "multipart/related; boundary=b" },
  body:
    '--b\r\nContent-Disposition: form-data; name="meta"\r\n\r\n{}\r\n' +
    '--b\r\nContent-Disposition: form-data; name="payload"\r\n\r\nx\r\n--b--\r\n',
};

const operator = "coordinator, read and write in all";

function each(method: string, needs: string, paths: string): [string, string][] {
  return paths.split(" ").map((path) => [`${method} /v1/${path}`, needs]);
}

/** The permissions that each call needs, for each request variant that matters. */
export const rules: readonly [route: string, needs: string, asking?: Call & { search?: string }][] =
  [
    ["POST /v1/acquire", "any in n"],
    ["POST /v1/keepalive", "any in n", { headers: lease }],
    ["POST /v1/release", "any in n", { headers: lease }],
    ["GET /v1/get", "any in n"],
    ["GET /v1/get", "read in n", { search: "&public=1" }],
    ["GET /v1/get", "any in n", { search: "&public=1", headers: lease }],
    ["POST /v1/update", "write in n"],
    ["POST /v1/mutate", "write in n"],
    ["POST /v1/remove", "write in n"],
    ["POST /v1/metadata", "write in n"],
    ["GET /v1/describe", "read in n"],
    ["GET /v1/x/status", "read in n"],
    ["GET /v1/attachments", "any in n", { headers: lease }],
    ["GET /v1/attachments", "read in n", { search: "&public=1" }],
    ["POST /v1/attachments", "write in n"],
    ["DELETE /v1/attachments", "write in n"],
    ["GET /v1/attachment", "read in n", { search: "&public=1" }],
    ["DELETE /v1/attachment", "write in n"],
    ["POST /v1/queue/enqueue", "write in n", form],
    ["POST /v1/queue/dequeue", "read in n"],
    ["POST /v1/queue/dequeueWithState", "read in n"],
    ["POST /v1/queue/subscribe", "read in n"],
    ["POST /v1/queue/subscribeWithState", "read in n"],
    ["POST /v1/queue/watch", "read in n"],
    ["POST /v1/queue/ack", "read in n"],
    ["POST /v1/queue/nack", "read in n"],
    ["POST /v1/queue/extend", "read in n"],
    ["POST /v1/queue/stats", "read in n"],
    ["POST /v1/x/queue/enqueue-many", "write in n"],
    ["POST /v1/x/queue/ack-many", "read in n"],
    ["POST /v1/x/queue/list", "read in n"],
    ["POST /v1/x/queue/configure", "read and write in n"],
    ["POST /v1/x/queue/cancel", "read and write in n"],
    ["POST /v1/x/queue/purge", "read and write in n"],
    ["POST /v1/x/queue/dlq/list", "read in n"],
    ["POST /v1/x/queue/dlq/show", "read in n"],
    ["POST /v1/x/queue/dlq/redrive", "write in n"],
    ["POST /v1/x/queue/dlq/purge", "read and write in n"],
    ["POST /v1/x/schedule/list", "read in n"],
    ...each("POST", "read and write in n", "x/schedule/add x/schedule/remove"),
    ["POST /v1/query", "read in n"],
    ["POST /v1/index/flush", "read and write in n"],
    ["GET /v1/namespace", "read and write in n"],
    ["POST /v1/namespace", "read and write in n"],
    ["GET /v1/x/overview", "read in all"],
    ["GET /v1/x/overview", "read in a, read in b", { search: "&namespaces=a,b" }],
    ["GET /v1/x/names", "read in n", { search: "&kind=key" }],
    ["GET /v1/x/names", "read in all", { search: "&kind=namespace" }],
    ["GET /v1/x/names", "read in all", { search: "&kind=txn" }],
    ["GET /v1/x/messages", "read in n"],
    ["GET /v1/x/events", "read in n"],
    ["POST /v1/txn/decide", "read and write somewhere"],
    ["POST /v1/txn/decide", "coordinator, read and write somewhere", { body: '{"tc_term":3}' }],
    ["POST /v1/txn/decide", "read and write in a, read and write in b", { body: participants }],
    ["POST /v1/txn/decide", operator, { headers: { "X-Lockd-TC-Forwarded": "1" } }],
    ["POST /v1/txn/commit", "coordinator, read and write in all"],
    ["POST /v1/txn/rollback", "coordinator, read and write in all"],
    ["POST /v1/txn/replay", "read and write somewhere"],
    ...each(
      "POST",
      `server, ${operator}`,
      "tc/cluster/announce tc/cluster/leave tc/rm/register tc/rm/unregister",
    ),
    ...each("GET", "coordinator", "tc/cluster/list tc/leader tc/rm/list"),
    ...each("POST", operator, "tc/lease/acquire tc/lease/renew tc/lease/release"),
    ...each("POST", operator, "tc/vote tc/book tc/standing tc/admit txn/close"),
    ...each("POST", operator, "txn/resolve tc/cluster/vote tc/cluster/remove tc/cluster/recover"),
    ...each("POST", operator, "tc/cluster/depart tc/cluster/revoke tc/departure"),
    ["GET /v1/x/islands", "any somewhere"],
    ["POST /v1/x/store-id", "any somewhere"],
    ["GET /v1/x/txn/list", "read in all"],
    ["GET /v1/x/txn/explain", "read in all"],
    ["GET /v1/x/backup", "read in all"],
    ["GET /v1/x/backup", "read in a, read in b", { search: "&namespaces=a,b" }],
    ["POST /v1/x/restore", "write in all"],
    ["POST /v1/x/revocations/add", "own server"],
    ["GET /v1/x/revocations", "own server"],
    ["POST /v1/tc/enroll", "nothing"],
    ["GET /healthz", "nothing"],
    ["GET /readyz", "nothing"],
    ["GET /openapi.json", "nothing"],
  ];
