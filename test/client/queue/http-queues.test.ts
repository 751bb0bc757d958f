/** The queue verbs over HTTP: what goes out, what is understood, what is repeated. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import {
  failure,
  type LockdError,
  LockdProtocolError,
  LockdTransportError,
} from "../../../src/api/errors.ts";
import type { EnqueueRequest } from "../../../src/api/queues.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { bytesOf } from "../../conformance/lockd-suite.ts";
import {
  delivery,
  FedStream,
  longPayload,
  type ScriptedQueueServer,
  startScriptedQueues,
} from "../../support/scripted-queues.ts";
import { cut, failed, ok, type Step } from "../../support/scripted-server.ts";
import { standsStill, until } from "../../support/until.ts";
import { failureOf, httpLockdAt, serve } from "../transports/http/http-fixture.ts";

let server: ScriptedQueueServer;
let lockd: HttpLockd;

beforeAll(async () => {
  server = await startScriptedQueues();
  lockd = new HttpLockd({ endpoints: server.url, closeTimeoutMs: 200, wire: "never" });
});
afterAll(async () => {
  await lockd.close();
  await server.stop();
});

const enqueued = {
  namespace: "default",
  queue: "q",
  messageId: "m",
  attempts: 0,
  maxAttempts: 5,
  failureAttempts: 0,
  notVisibleUntilUnix: 1_700_000_000,
  visibilityTimeoutSeconds: 30,
  payloadBytes: 3,
  correlationId: "stored",
  duplicate: false,
};
const ask = { queue: "q", owner: "w" };

async function* pieces(...texts: string[]): AsyncGenerator<Uint8Array> {
  for (const text of texts) yield Buffer.from(text);
}

/** A 200 in the framing of a delivery. */
function framed(body: string, type = "multipart/related; boundary=B"): Step {
  return {
    kind: "answer",
    status: 200,
    headers: { "content-type": type },
    body: Buffer.from(body, "latin1"),
  };
}

const message = {
  namespace: "default",
  queue: "q",
  message_id: "m",
  attempts: 1,
  max_attempts: 5,
  not_visible_until_unix: 9,
  visibility_timeout_seconds: 30,
  payload_content_type: "text/plain",
  payload_bytes: 2,
  correlation_id: "c",
  lease_id: "l",
  lease_expires_at_unix: 9,
  fencing_token: 1,
  txn_id: "t",
  meta_etag: "e",
};

function pairText(payload: string, options: { counted?: boolean; name?: string } = {}): string {
  const { counted = true, name = "payload" } = options;
  const length = counted ? `Content-Length: ${payload.length}\r\n` : "";
  const meta = JSON.stringify({ message: { ...message, payload_bytes: payload.length } });
  return (
    '--B\r\nContent-Disposition: form-data; name="meta"; filename="meta-0.json"\r\n' +
    `Content-Type: application/json\r\n\r\n${meta}\r\n--B\r\n` +
    `Content-Disposition: form-data; name="${name}"\r\n${length}\r\n${payload}\r\n`
  );
}

describe("enqueue", () => {
  test.each([
    ["bytes", () => Buffer.from("a\r\n"), true],
    ["a stream", () => pieces("a", "\r\n"), false],
    ["nothing", () => new Uint8Array(0), true],
  ])("%s arrive with all their options", async (_name, payload, sized) => {
    const seen: unknown[] = [];
    const request: EnqueueRequest = {
      namespace: "n",
      queue: "q",
      delaySeconds: 1,
      visibilityTimeoutSeconds: 2,
      ttlSeconds: 3,
      maxAttempts: 4,
      attributes: { a: { b: [1.5] } },
      payloadContentType: "text/plain",
      maxDeliveries: 5,
      priority: 6,
      group: "g",
      dedupeKey: "d",
      dedupeWindowSeconds: 7,
      txnId: "t",
    };
    server.script({
      enqueue: async (requested, body, call) => {
        seen.push(requested, (await bytesOf(body)).toString(), call?.correlationId);
        return { ...enqueued, txnId: "t" };
      },
    });
    const response = await lockd.queues.enqueue(request, payload(), { correlationId: "mine" });
    expect(response).toEqual({ ...enqueued, txnId: "t" });
    const wanted = _name === "nothing" ? "" : "a\r\n";
    expect(seen).toEqual([request, wanted, "mine"]);
    expect(sized).toBe(payload() instanceof Uint8Array);
  });

  const response = { namespace: "default", queue: "q", message_id: "m", correlation_id: "c" };

  test.each([undefined, false, true])(
    "under the client's own dedupe key, only a unique key makes a duplicate: replaced %s",
    async (replaced) => {
      const one = await serve([ok({ ...response, duplicate: true, replaced })]);
      const call = { repeatKey: "own", correlationId: "c" };
      const { queues } = httpLockdAt(one.url);
      const result = await queues.enqueue({ queue: "q", unique: "k" }, Buffer.from("x"), call);
      expect([result.duplicate, result.replaced]).toEqual([replaced !== undefined, replaced]);
    },
  );

  test("a lost response is not repeated without a key", async () => {
    const one = await serve([cut]);
    const error = await failureOf(
      httpLockdAt(one.url).queues.enqueue({ queue: "q" }, Buffer.from("x")),
    );
    expect(error).toBeInstanceOf(LockdTransportError);
    expect((error as LockdError).outcomeUnknown).toBe(true);
    expect(one.requests).toHaveLength(1);
  });

  test("with a key it is retried", async () => {
    const duplicate = ok({ ...response, duplicate: true });
    const one = await serve([cut, duplicate, cut, duplicate]);
    const { queues } = httpLockdAt(one.url);
    const again = await queues.enqueue({ queue: "q" }, Buffer.from("x"), { repeatKey: "k1" });
    // What it found was its own first attempt.
    expect(again.duplicate).toBe(false);
    await queues.enqueue({ queue: "q" }, Buffer.from("x"), { repeatKey: "k2" });
    const keys = one.requests.map(({ body }) => /"dedupe_key":"(k\d)"/.exec(body.toString())?.[1]);
    expect(keys).toEqual(["k1", "k1", "k2", "k2"]);
  });

  test("a passive node: the next one gets a body that can be sent again", async () => {
    const passive = await serve([failed(503, "node_passive"), failed(503, "node_passive")]);
    const active = await serve([ok(response)]);
    const { queues } = httpLockdAt([passive.url, active.url]);
    await queues.enqueue({ queue: "q" }, Buffer.from("x"));
    expect(active.requests).toHaveLength(1);
    const fresh = httpLockdAt([passive.url, active.url]).queues;
    const error = await failureOf(fresh.enqueue({ queue: "q" }, pieces("x".repeat(300_000))));
    expect((error as LockdError).code).toBe("node_passive");
    expect(active.requests).toHaveLength(1);
  });

  test("the caller's own failing stream is the caller's error", async () => {
    server.script({
      enqueue: async (_request, body) => {
        await bytesOf(body);
        return enqueued;
      },
    });
    const mine = new Error("mine");
    const failing = (async function* () {
      yield Buffer.from("x");
      throw mine;
    })();
    expect(await failureOf(lockd.queues.enqueue({ queue: "q" }, failing))).toBe(mine);
  });
});

describe("deliveries", () => {
  test("a single delivery has every member and its state", async () => {
    const state = { etag: "s", leaseId: "l", leaseExpiresAtUnix: 9, fencingToken: 2, txnId: "t" };
    const sent = delivery({ state, failureAttempts: 1, attributes: { a: [1.5] } });
    server.script({ dequeue: async () => [sent] });
    const [got] = await lockd.queues.dequeue({ ...ask, withState: true });
    expect(got).toEqual(sent);
  });

  test("a batch carries payloads of every size", async () => {
    const sizes = [0, 5, 100_000, 700_000, 3];
    server.script({
      dequeue: async () =>
        sizes.map((size) => {
          const payload = size > 65_536 ? longPayload(size) : Buffer.alloc(size, 120);
          return delivery({ messageId: `m${size}`, payload, payloadBytes: size });
        }),
    });
    const got = await lockd.queues.dequeue({ ...ask, pageSize: 5 });
    expect(got.map(({ messageId }) => messageId)).toEqual(sizes.map((size) => `m${size}`));
    const lengths: number[] = [];
    for (const { payload } of got) lengths.push((await bytesOf(payload)).length);
    expect(lengths).toEqual(sizes);
  });

  test("a long payload is a stream; closing it frees the connection", async () => {
    let closed = 0;
    const onClose = (): void => {
      closed += 1;
    };
    server.script({
      dequeue: async () => {
        const payload = longPayload(5_000_000, { onClose });
        return [delivery({ payload, payloadBytes: 5_000_000 })];
      },
    });
    const [first] = await lockd.queues.dequeue(ask);
    expect(first?.payload).not.toBeInstanceOf(Uint8Array);
    expect((await bytesOf(first?.payload ?? Buffer.alloc(0))).length).toBe(5_000_000);
    const [second] = await lockd.queues.dequeue(ask);
    if (second === undefined || second.payload instanceof Uint8Array) throw new Error("no stream");
    await second.payload.close();
    await until(() => expect(closed).toBe(2));
  });

  test("a refusal keeps its code, status and retry hint", async () => {
    server.script({
      dequeue: async () => {
        throw failure("waiting", "nothing", { retryAfterMs: 2_000 });
      },
    });
    const error = await failureOf(lockd.queues.dequeue(ask));
    expect(error).toMatchObject({ code: "waiting", status: 409, retryAfterMs: 2_000 });
  });

  test.each([
    ["no length and nothing flushed ahead", `${pairText("a\r", { counted: false })}--B--\r\n`],
    ["a closing delimiter without line end", `${pairText("a\r")}--B--`],
  ])("a Go server's framing: %s", async (_name, body) => {
    const { queues } = httpLockdAt((await serve([framed(body)])).url);
    const [got] = await queues.dequeue(ask);
    expect(Buffer.from((got?.payload ?? []) as Uint8Array).toString()).toBe("a\r");
  });

  test("no message at all is an empty page", async () => {
    const { queues } = httpLockdAt((await serve([framed("--B--\r\n")])).url);
    expect(await queues.dequeue(ask)).toEqual([]);
  });

  test.each([
    ["an unknown part", framed(`${pairText("x", { name: "other" })}--B--`)],
    ["no payload", framed(`${pairText("x").split("--B\r\n").slice(0, 2).join("--B\r\n")}--B--`)],
    ["no multipart", framed("{}", "application/json")],
    ["metadata of nothing", framed(pairText("x").replace('"message":', '"massage":'))],
  ])("%s breaks the protocol", async (_name, step) => {
    const { queues } = httpLockdAt((await serve([step])).url);
    expect(await failureOf(queues.dequeue(ask))).toBeInstanceOf(LockdProtocolError);
  });

  test("a response that breaks off says so", async () => {
    const whole = pairText("x".repeat(200_000));
    const { queues } = httpLockdAt(
      (await serve([framed(whole), framed(whole.slice(0, 120_000))])).url,
    );
    const [got] = await queues.dequeue(ask);
    if (got === undefined) throw new Error("nothing came");
    expect(await failureOf(bytesOf(got.payload))).toMatchObject({ code: "truncated" });
    const [short] = await queues.dequeue(ask);
    if (short === undefined) throw new Error("nothing came");
    expect(await failureOf(bytesOf(short.payload))).toMatchObject({ code: "truncated" });
  });
});

describe("subscribe", () => {
  test("messages as they come, long ones as streams, until a clean end", async () => {
    const stream = new FedStream().feed(
      delivery({ messageId: "a" }),
      delivery({ messageId: "b", payload: longPayload(300_000), payloadBytes: 300_000 }),
      delivery({ messageId: "c", payload: longPayload(300_000), payloadBytes: 300_000 }),
    );
    server.script({ subscribe: async () => stream });
    const seen: string[] = [];
    for await (const got of await lockd.queues.subscribe(ask)) {
      seen.push(got.messageId);
      // Read, left unread, read halfway: the next one comes all the same.
      if (got.messageId === "b" && !(got.payload instanceof Uint8Array)) {
        for await (const _piece of got.payload) break;
      }
      if (got.messageId === "c") stream.feed(delivery({ messageId: "d" })).end();
    }
    expect(seen).toEqual(["a", "b", "c", "d"]);
  });

  test("a message is there before anything follows it, whatever its last bytes are", async () => {
    const stream = new FedStream().feed(delivery({ payload: Buffer.from("x\r\n") }));
    server.script({ subscribe: async () => stream });
    const messages = await lockd.queues.subscribe(ask);
    for await (const got of messages) {
      expect((await bytesOf(got.payload)).toString()).toBe("x\r\n");
      break;
    }
    await until(() => expect(stream.closed).toBe(true));
  });

  test("leaving gives back what was sent ahead and not read", async () => {
    const deferred: unknown[] = [];
    const stream = new FedStream();
    for (const messageId of ["a", "b", "c"]) stream.feed(delivery({ messageId }));
    server.script({
      subscribe: async () => stream,
      nack: async ({ messageId, intent, fencingToken }) => {
        deferred.push({ messageId, intent, fencingToken });
        return { requeued: true, metaEtag: "e", correlationId: "c" };
      },
    });
    const messages = await lockd.queues.subscribe({ ...ask, pageSize: 3 });
    for await (const got of messages) {
      expect(got.messageId).toBe("a");
      await until(() => stream.taken === 3);
      // What is on its way arrives.
      await standsStill(() => stream.taken);
      break;
    }
    expect(deferred).toEqual([
      { messageId: "b", intent: "unseen", fencingToken: 1 },
      { messageId: "c", intent: "unseen", fencingToken: 1 },
    ]);
  });

  test("an abort ends the stream with its reason; a server that is gone is an error", async () => {
    const abort = new AbortController();
    server.script({ subscribe: async () => new FedStream().feed(delivery()) });
    const messages = await lockd.queues.subscribe(ask, { signal: abort.signal });
    const reading = (async () => {
      for await (const _got of messages) abort.abort(new Error("enough"));
    })();
    expect(await failureOf(reading)).toMatchObject({ message: "enough" });

    const text = pairText("x".repeat(70_000));
    const step: Step = { ...framed(`${text}${text}`), cutAfterBytes: text.length + 10 } as Step;
    const broken = httpLockdAt((await serve([step, cut])).url, { failureRetries: 0 });
    const seen: string[] = [];
    const lost = (async () => {
      for await (const got of await broken.queues.subscribe(ask)) seen.push(got.messageId);
    })();
    expect(await failureOf(lost)).toMatchObject({ code: "truncated" });
    expect(seen).toEqual(["m"]);
  });
});
