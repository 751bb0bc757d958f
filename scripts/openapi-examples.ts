/**
 * Records the examples of the OpenAPI file: it makes these calls to a real server on a clock that
 * stands still. A call that is not listed here has no example.
 */
import assert from "node:assert/strict";
import { ManualClock } from "../test/support/manual-clock.ts";
import { startRealServer } from "../test/support/real-server.ts";
import { withNumberedIds } from "./recording/normalise.ts";

type Json = Record<string, unknown>;

interface Request {
  readonly query?: Json;
  readonly headers?: Json;
  readonly body?: Json;
}

interface Example extends Request {
  readonly method: string;
  readonly path: string;
  readonly status: number;
  readonly response: Json;
}

/** Makes a call such as `POST /v1/acquire`, which must end with `status`. */
type Ask = (route: string, request?: Request, status?: number) => Promise<Json>;

async function useKey(ask: Ask): Promise<void> {
  const query = { key: "orders/17" };
  const wanted = { ...query, owner: "web-1", ttl_seconds: 30, block_seconds: -1 };
  const { lease_id, txn_id, fencing_token } = await ask("POST /v1/acquire", { body: wanted });
  await ask("POST /v1/acquire", { body: { ...wanted, owner: "web-2" } }, 409);
  const token = { "X-Fencing-Token": fencing_token };
  const held = { query, headers: { "X-Lease-ID": lease_id, "X-Txn-ID": txn_id, ...token } };
  const lease = { ...query, lease_id, txn_id };
  await ask("POST /v1/keepalive", { headers: token, body: { ...lease, ttl_seconds: 60 } });
  await ask("POST /v1/update", { ...held, body: { status: "paid", total: 120 } });
  await ask("POST /v1/mutate", { ...held, body: { mutations: ["/status=shipped"] } });
  await ask("POST /v1/metadata", { ...held, body: { query_hidden: false } });
  await ask("POST /v1/get", held);
  await ask("GET /v1/x/status", { query });
  await ask("POST /v1/release", { headers: token, body: lease });
  await ask("GET /v1/describe", { query });
  await ask("POST /v1/query", {
    body: { selector: { eq: { field: "/status", value: "shipped" } } },
  });
}

async function useQueue(ask: Ask): Promise<void> {
  const queue = "mail";
  const post = (verb: string, body: Json, status?: number) =>
    ask(`POST /v1/${verb}`, { body }, status);
  const taking = { queue, owner: "mailer-1", wait_seconds: -1, format: "json" };
  const take = async (verb: string) => {
    const { messages } = await post(`queue/${verb}`, taking);
    return (messages as [{ receipt: Json }])[0].receipt;
  };
  const message = { queue, payload: { to: "ada@example.org" }, max_attempts: 1 };
  const { message_id } = await post("queue/enqueue", message);
  await post("queue/stats", { queue });
  await post("x/queue/list", { namespace: "default" });
  const receipt = await take("dequeue");
  await post("queue/dequeue", taking, 409);
  const { meta_etag } = await post("queue/extend", { ...receipt, extend_by_seconds: 120 });
  await post("queue/nack", { ...receipt, meta_etag, delay_seconds: 10, last_error: "timeout" });
  await post("x/queue/dlq/list", { queue });
  await post("x/queue/dlq/show", { queue, message_id, format: "json" });
  await post("x/queue/dlq/redrive", { queue, message_id });
  await post("queue/ack", await take("dequeue"));
  await post("queue/enqueue", message);
  await take("dequeueWithState");
}

/** The first exchange of each call and status. Only ids are changed, so that every run agrees. */
async function recordExamples(): Promise<Example[]> {
  const server = await startRealServer({ clock: new ManualClock() });
  const examples = new Map<string, Example>();
  const ask: Ask = async (route, request = {}, status = 200) => {
    const [method = "", path = ""] = route.split(" ");
    const search = new URLSearchParams(request.query as Record<string, string>);
    const reply = await fetch(`${server.url}${path}?${search}`, {
      method,
      headers: { "Content-Type": "application/json", ...request.headers },
      body: request.body === undefined ? null : JSON.stringify(request.body),
    });
    const response = (await reply.json()) as Json;
    assert.equal(reply.status, status, `${route}: ${JSON.stringify(response)}`);
    const name = `${route} ${status}`;
    if (!examples.has(name)) examples.set(name, { method, path, ...request, status, response });
    return response;
  };
  try {
    await useKey(ask);
    await useQueue(ask);
  } finally {
    await server.stop();
  }
  return JSON.parse(withNumberedIds(JSON.stringify([...examples.values()]))) as Example[];
}

interface Content {
  readonly content: Record<string, Json>;
}

/** The parts of an OpenAPI operation that get examples. */
interface Described {
  readonly parameters: Json[];
  readonly requestBody?: Content;
  readonly responses: Record<number, Content>;
}

function setExample(to: Content | undefined, example: Json, route: string): void {
  const media = to?.content["application/json"];
  assert.ok(media, `${route} has JSON that the file does not describe`);
  media.example = example;
}

/** Puts the recorded calls into the `paths` of the OpenAPI file. */
export async function addExamples(paths: Record<string, Json>): Promise<Json> {
  for (const { method, path, query, headers, body, status, response } of await recordExamples()) {
    const described = paths[path]?.[method.toLowerCase()];
    assert.ok(described, `the file has no ${method} ${path}`);
    const { parameters, requestBody, responses } = described as Described;
    setExample(responses[status], response, `${path} ${status}`);
    if (status !== 200) continue;
    if (body !== undefined) setExample(requestBody, body, path);
    for (const [name, example] of Object.entries({ ...query, ...headers })) {
      const parameter = parameters.find((one) => one.name === name);
      assert.ok(parameter, `${path} has no parameter ${name}`);
      parameter.example = example;
    }
  }
  return paths;
}
