/** What the queue commands read: flags, environment, attributes, and files of messages. */

import { describe, expect, test } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import { type InputLine, inputLines } from "../../../src/cli/input/input-text.ts";
import { bulkEnqueue, parseMessageLine } from "../../../src/cli/queue/bulk-enqueue.ts";
import { attributesInput, enqueueOptionsOf } from "../../../src/cli/queue/enqueue-input.ts";
import { deliveryInput, namedQueue, queueInput } from "../../../src/cli/queue/queue-input.ts";
import { fc } from "../../support/seeded-fc.ts";
import { testEngine } from "../../support/test-engine.ts";
import { until } from "../../support/until.ts";

const delivered = {
  LOCKD_QUEUE_NAME: "jobs",
  LOCKD_QUEUE_NAMESPACE: "shop",
  LOCKD_QUEUE_MESSAGE_ID: "m",
  LOCKD_QUEUE_LEASE: "l",
  LOCKD_QUEUE_META_ETAG: "e",
  LOCKD_QUEUE_FENCING_TOKEN: "3",
};

describe("queue and delivery", () => {
  test("flag, then environment; the queue's namespace before the client's", () => {
    expect(queueInput({}, undefined, delivered)).toEqual({ queue: "jobs", namespace: "shop" });
    const env = { ...delivered, LOCKD_CLIENT_NAMESPACE: "other" };
    expect(queueInput({ queue: "q" }, undefined, env)).toEqual({ queue: "q", namespace: "shop" });
    expect(() => queueInput({ queue: "a" }, "b", {})).toThrow(/given twice/);
    expect(() => queueInput({}, undefined, {})).toThrow(/--queue is required/);
  });

  test("messages are not put into a queue that is only in the environment", () => {
    expect(() => namedQueue({}, undefined, delivered)).toThrow(/--queue is required/);
    expect(namedQueue({}, "mail", delivered)).toEqual({ queue: "mail", namespace: "shop" });
  });

  test("a delivery comes from the environment; what is missing is named", () => {
    expect(deliveryInput({}, delivered)).toMatchObject({
      queue: "jobs",
      messageId: "m",
      leaseId: "l",
      metaEtag: "e",
      fencingToken: 3,
      stateLeaseId: undefined,
      stateFencingToken: undefined,
    });
    for (const name of Object.keys(delivered).filter((name) => !name.endsWith("SPACE"))) {
      const without = { ...delivered, [name]: "" };
      expect(() => deliveryInput({}, without)).toThrow(new RegExp(`is required .*${name}`));
    }
    const zero = { ...delivered, LOCKD_QUEUE_FENCING_TOKEN: "0" };
    expect(() => deliveryInput({}, zero)).toThrow(/--fencing-token "0"/);
  });

  test("a state lease needs its token; an etag of a state without lease is ignored", () => {
    const stateful = { ...delivered, LOCKD_QUEUE_STATE_LEASE: "s" };
    expect(() => deliveryInput({}, stateful)).toThrow(/--state-fencing-token is required/);
    const whole = { ...stateful, LOCKD_QUEUE_STATE_FENCING_TOKEN: "1" };
    expect(deliveryInput({}, whole)).toMatchObject({ stateLeaseId: "s", stateFencingToken: 1 });
    const stale = { ...delivered, LOCKD_QUEUE_STATE_ETAG: "x" };
    expect(deliveryInput({}, stale).stateEtag).toBeUndefined();
  });
});

describe("message options", () => {
  test("attributes: --attr splits at commas, --attr-json does not, names are required", () => {
    expect(attributesInput(["a=1, b = two ", "c="], ['d={"x":[1,2]}'])).toEqual({
      a: "1",
      b: "two",
      c: "",
      d: { x: [1, 2] },
    });
    expect(attributesInput([], [])).toBeUndefined();
    expect(() => attributesInput(["novalue"], [])).toThrow(/--attr "novalue"/);
    expect(() => attributesInput(["=x"], [])).toThrow(/NAME=VALUE/);
    expect(() => attributesInput([], ["a={"])).toThrow(/--attr-json a is not JSON/);
  });

  test("durations are rounded up; deliveries are limited by default", () => {
    expect(enqueueOptionsOf({ delay: "1500ms", ttl: "1m" })).toMatchObject({
      delaySeconds: 2,
      ttlSeconds: 60,
      maxDeliveries: 100,
      maxAttempts: undefined,
    });
    expect(enqueueOptionsOf({ "max-deliveries": "0" }).maxDeliveries).toBe(0);
  });
});

describe("a JSONL line", () => {
  const read = (line: object | string) =>
    parseMessageLine(typeof line === "string" ? line : JSON.stringify(line), { ttlSeconds: 9 });
  const textOf = (bytes: Uint8Array) => Buffer.from(bytes).toString();

  test("a text is the payload, other JSON is written as JSON", () => {
    const text = read({ payload: "hello" });
    expect([textOf(text.payload), text.messageOptions.payloadContentType]).toEqual([
      "hello",
      undefined,
    ]);
    const json = read({ payload: { id: 1 } });
    expect([textOf(json.payload), json.messageOptions.payloadContentType]).toEqual([
      '{"id":1}',
      "application/json",
    ]);
    expect(textOf(read({ payload_base64: "AAH/" }).payload)).toBe(
      Buffer.from([0, 1, 255]).toString(),
    );
    expect(read({}).payload.length).toBe(0);
  });

  test("its fields override the flags, which supply the defaults", () => {
    const { messageOptions } = read({ delay: "1m", ttl: 5, priority: -3, attributes: { a: null } });
    expect(messageOptions).toMatchObject({ delaySeconds: 60, ttlSeconds: 5, priority: -3 });
    expect(messageOptions.attributes).toEqual({ a: null });
    expect(read({}).messageOptions.ttlSeconds).toBe(9);
  });

  test("it joins the transaction named by the flags", () => {
    const { messageOptions } = parseMessageLine("{}", { txnId: "dc50flng8vtes4sb7b0g" });
    expect(messageOptions.txnId).toBe("dc50flng8vtes4sb7b0g");
  });

  test.each([
    ['{"a', /not JSON/],
    ["{\r", /needs one line .* jq -c \. into/],
    ["{}\r{}", /needs one line that ends in LF/],
    ["7", /not a JSON object/],
    ["[", /a JSON array, .* jq -c '\.\[\]' into --jsonl -/],
    [{ id: 7 }, /"id" is unknown; .* jq -c '\{payload: \.\}'/],
    [{ paylod: "x" }, /"paylod" is unknown; known are payload/],
    [{ payload: "x", payload_base64: "AA==" }, /exclude each other/],
    [{ payload_base64: "ä" }, /not base64/],
    [{ delay: -1 }, /delay must be seconds/],
    [{ delay: "soon" }, /delay "soon"/],
    [{ max_attempts: "5" }, /max_attempts must be a whole number/],
    [{ group: 1 }, /group must be a text/],
    [{ attributes: [] }, /attributes must be an object/],
  ])("%j is refused", (line, message) => {
    expect(() => read(line)).toThrow(message);
  });

  test("lines do not depend on chunk boundaries", async () => {
    const line = fc.string({ unit: "grapheme" }).map((text) => JSON.stringify({ payload: text }));
    const sizes = fc.array(fc.integer({ min: 1, max: 9 }), { minLength: 1 });
    await fc.assert(
      fc.property(fc.array(line), sizes, async (lines, cuts) => {
        const bytes = Buffer.from(lines.map((text) => `${text}\n\n`).join(""));
        async function* pieces() {
          for (let at = 0, turn = 0; at < bytes.length; turn += 1) {
            const size = cuts[turn % cuts.length] ?? 1;
            yield bytes.subarray(at, at + size);
            at += size;
          }
        }
        const found: InputLine[] = [];
        for await (const some of inputLines(pieces(), "list")) found.push(...some);
        expect(found.map(({ bytes }) => textOf(bytes))).toEqual(lines);
        expect(found.map(({ number }) => number)).toEqual(lines.map((_, at) => at * 2 + 1));
      }),
    );
  });
});

describe("bulk", () => {
  async function* source(...lines: string[]) {
    yield Buffer.from(lines.join("\n"));
  }

  /** Enqueues the lines into a new engine; `accident` runs after each batch that is stored. */
  async function bulk(
    continueOnError: boolean,
    lines: string[],
    { accident = () => {}, signal }: { accident?: () => void; signal?: AbortSignal } = {},
  ) {
    const { queues } = testEngine().engine;
    const failures: number[] = [];
    const batches: number[] = [];
    let printed = 0;
    const enqueueMany: typeof queues.enqueueMany = async (request, call) => {
      const result = await queues.enqueueMany(request, call);
      batches.push(request.messages.length);
      accident();
      call?.signal?.throwIfAborted();
      return result;
    };
    const summary = await bulkEnqueue(source(...lines), {
      name: "list",
      address: { queue: "q" },
      defaults: {},
      call: { signal },
      queues: { enqueue: queues.enqueue.bind(queues), enqueueMany },
      parallel: 1,
      continueOnError,
      done: async () => void printed++,
      failed: (line) => void failures.push(line),
    }).catch((thrown: unknown) => ({ thrown }));
    const page = await queues.dequeue({ queue: "q", owner: "w", pageSize: 64, waitSeconds: -1 });
    const payloads = page.map(({ payload }) => Buffer.from(payload as Uint8Array).toString());
    const ids = new Set(page.map(({ correlationId }) => correlationId)).size;
    return { ...summary, payloads, failures, batches, printed, ids };
  }
  const line = (payload: string) =>
    JSON.stringify({ payload, priority: payload === "bad" ? 101 : 0 });
  const many = Array.from({ length: 300 }, (_, at) => line(`${at}`));

  test("parallel calls keep the order of a group, and others overtake it", async () => {
    const { queues } = testEngine().engine;
    const stored: string[] = [];
    const enqueue: typeof queues.enqueue = async (request, payload, call) => {
      const letter = String(payload)[0] ?? "";
      if (letter === "a") await until(() => stored.includes("c"));
      stored.push(letter);
      return await queues.enqueue(request, payload, call);
    };
    const lines = ["a", "b", "c"].map((letter) =>
      JSON.stringify({ payload: letter.repeat(9_000), group: letter === "c" ? "other" : "g" }),
    );
    await bulkEnqueue(source(...lines), {
      name: "list",
      address: { queue: "q" },
      defaults: {},
      call: {},
      queues: { enqueue, enqueueMany: queues.enqueueMany },
      parallel: 3,
      continueOnError: false,
      done: async () => {},
      failed() {},
    });
    expect(stored).toEqual(["c", "a", "b"]);
  });

  test("sends lines in batches, and each message has its own correlation id", async () => {
    expect(await bulk(false, [...many, ""])).toMatchObject({
      enqueued: 300,
      printed: 300,
      batches: [250, 50],
      ids: 64,
    });
  });

  test.each([
    [true, 250],
    [false, 1],
  ])("a batch that fails with outcomeUnknown %s names %i lines", async (outcomeUnknown, failed) => {
    const accident = (): never => {
      throw failure("store_unavailable", "no", { outcomeUnknown });
    };
    expect(await bulk(false, many, { accident })).toMatchObject({ enqueued: 0, failed });
  });

  test("after an interrupt it reports the batch under way, and sends no other", async () => {
    const stop = new AbortController();
    const options = { accident: () => stop.abort("interrupted"), signal: stop.signal };
    expect(await bulk(false, many, options)).toMatchObject({
      thrown: "interrupted",
      printed: 250,
      batches: [250],
    });
  });

  test("enqueues in order and stops at the first failure", async () => {
    const lines = [line("a"), line("b"), line("bad"), line("c")];
    expect(await bulk(false, lines)).toMatchObject({
      enqueued: 2,
      failed: 1,
      payloads: ["a", "b"],
      failures: [3],
      error: expect.objectContaining({ code: "invalid_queue_option" }),
    });
  });

  test("counts the lines that have no payload, but not an empty one", async () => {
    const lines = [line(""), '{"group":"a"}', '{"payload":null}', "{}"];
    expect(await bulk(false, lines)).toMatchObject({
      enqueued: 4,
      withoutPayload: { count: 2, first: 2 },
    });
  });

  test("with continueOnError it reports every failure and returns the first", async () => {
    const lines = [line("a"), "{", line("bad"), line("c")];
    expect(await bulk(true, lines)).toMatchObject({
      enqueued: 2,
      failed: 2,
      payloads: ["a", "c"],
      failures: [2, 3],
      error: expect.objectContaining({
        code: "usage",
        message: expect.stringMatching(/^list, line 2:/),
      }),
    });
  });
});
