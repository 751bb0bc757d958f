/** What a nack stores of a thrown value, and of a command's stderr. */
import { runInNewContext } from "node:vm";
import { describe, expect, test } from "vitest";
import { errorPlace } from "../../../src/api/error-lines.ts";
import { failure } from "../../../src/api/errors.ts";
import { causeText, lastErrorOf } from "../../../src/api/last-error.ts";
import { lastErrorFor } from "../../../src/client/queue/failure-sender.ts";

interface Stored {
  readonly message?: string;
  readonly causes?: string[];
  readonly stack?: string;
  readonly stderr?: string;
}

function stored(...given: Parameters<typeof lastErrorFor>): Stored {
  return lastErrorFor(...given) as Stored;
}

const thrown = (error: unknown) => stored({ error, isThrown: true });
const withStack = (error: Error, stack: string) => Object.assign(error, { stack });
/** Vitest may load this file with a query. */
const here = /failure-sender\.test\.ts(\?vitest=\d+)?:\d+$/;

test("an error keeps its stack and the messages below it, and no other field", () => {
  const attempts = [new Error("refused ::1"), new Error("refused ::2"), new Error("refused ::2")];
  const cause = Object.assign(new AggregateError(attempts), { code: "ECONNREFUSED" });
  const error = Object.assign(new TypeError("fetch failed", { cause }), { token: "secret" });
  const lastError = thrown(error);
  expect(lastError).toEqual({
    message: "fetch failed",
    causes: ["refused ::1", "refused ::2"],
    stack: expect.stringMatching(/^TypeError: fetch failed\n {4}at /),
  });
  expect(errorPlace(lastError)?.place).toMatch(here);
  expect(causeText(thrown(cause))).toBe("refused ::1; refused ::2");
});

const cycle: Error = new Error("a", { cause: new Error("b") });
Object.assign(cycle.cause as Error, { cause: cycle });
const revoked = Proxy.revocable({}, {});
revoked.revoke();
const endless = (): object =>
  new Proxy({}, { get: (_, name) => (name === "cause" ? endless() : "") });
const angry = Object.defineProperty(new Error("a"), "cause", { get: () => JSON.parse("{") });

test.each<[string, unknown, string]>([
  ["a text", "no", "no"],
  ["undefined", undefined, "undefined"],
  ["a symbol", Symbol("s"), "Symbol(s)"],
  ["a plain object", { code: 7, message: "no", cause: "why", key: "secret" }, "no: why"],
  ["an object without a prototype", { __proto__: null, message: "no" }, "no"],
  [
    "causes without a message",
    { message: "a", errors: [{ code: "E1" }, ["secret"], 7] },
    "a: E1; 7",
  ],
  [
    "an error of another realm",
    runInNewContext("Error('a', { cause: Error('b') })"),
    "Error: a: b",
  ],
  ["a cycle", cycle, "a: b"],
  ["a getter that throws", angry, "a"],
  ["a revoked proxy", revoked.proxy, "an error that cannot be written as text"],
  ["a revoked proxy as a cause", new Error("a", { cause: revoked.proxy }), "a"],
  ["an endless chain", new Error("a", { cause: endless() }), "a"],
  ["a huge list", { message: "a", errors: Object.assign(["b"], { length: 2 ** 32 - 1 }) }, "a: b"],
])("%s is stored", (_what, error, text) => {
  const lastError = thrown(error);
  expect(causeText(lastError)).toBe(text);
  expect(JSON.stringify(lastError)).not.toContain("secret");
});

test("the value of a nack stays as it is, unless it is an error", () => {
  const error = { message: "redis://a:b@c", cause: { message: "x" }, stack: 1 };
  expect(stored({ error })).toEqual(error);
  expect(stored({ error: undefined })).toBeUndefined();
  expect(stored({ error: runInNewContext("Error('a')") })).toHaveProperty("stack");
  const ours = stored({ error: failure("cas_mismatch", "no") });
  expect(ours).toMatchObject({ code: "cas_mismatch", stack: expect.any(String) });
});

describe("the place", () => {
  const start = withStack(new Error(), "Error\n    at main (/srv/worker.js:9:1)");
  const placeOf = async (error: unknown) => errorPlace(stored({ error, start }));
  const frameless = (options?: ErrorOptions) => withStack(new Error("a", options), "Error: a");

  test("is that of a cause, if only that has one", async () => {
    const cause = withStack(new Error("b"), "Error: b\n    at send (/srv/mail.js:3:4)");
    expect(await placeOf(frameless({ cause }))).toEqual({
      place: "/srv/mail.js:3",
      isConsumerStart: false,
    });
  });

  test("is where the consumer was started, if no frame has one", async () => {
    const cause = withStack(new Error("b"), "Error: b\n    at connect (node:net:3:4)");
    expect(await placeOf(frameless({ cause }))).toEqual({
      place: "/srv/worker.js:9",
      isConsumerStart: true,
    });
    expect(stored({ error: new Error("a"), start }).stack).not.toContain("worker.js");
  });

  test("is not taken from a stack that the message quotes", async () => {
    const found = await placeOf(new Error("child failed\n    at f (/srv/child.js:1:2)"));
    expect(found?.place).toMatch(here);
  });
});

describe("passwords", () => {
  test("a message that the program has redacted does not come back in the stack", () => {
    const error = withStack(
      new Error("token ***"),
      "Error: token hunter2\n    at f (/srv/a.js:1:2)",
    );
    expect(thrown(error).stack).toBe("Error: token ***\n    at f (/srv/a.js:1:2)");
  });

  test("a port before a mail address is none", () => {
    const text = "['http://a:80','bob@x.org']";
    expect(thrown(new Error(text)).message).toBe(text);
  });

  test.each([
    "postgres://app:hunter2@db/shop",
    "redis://:hunter2@cache",
    "amqp://app:a@b,c/hunter2@mq",
    "jdbc:mysql://db/shop?user=app&password=hunter2",
    '{"a":"http://a:80/","b":"https://app:hunter2@b"}',
  ])("of %s are masked everywhere", (url) => {
    const error = new Error(`no ${url}`, { cause: new Error(`bad ${url}`) });
    const lastError = stored({ error, stderr: url });
    expect(JSON.stringify(lastError)).not.toContain("hunter2");
    for (const field of ["message", "causes", "stack", "stderr"] as const) {
      expect(String(lastError[field])).toContain("***");
    }
  });

  test("are masked before a text is cut", () => {
    const url = `https://app:${"hunter2".repeat(1_000)}@host`;
    const lastError = stored({ error: new Error(url, { cause: url }), stderr: url });
    expect(JSON.stringify(lastError)).not.toContain("hunter2");
  });

  test("a message without one stays as it is", () => {
    const message = "to:bo@x.org http://a:8080/u/bo@x.org http://[::1]:1/@a ssh://git@host";
    expect(thrown(message)).toEqual({ message });
  });

  test.each(["://a:", "a:", "://", "postgres://a:", " password='", "\n ", ":1"])(
    "a text of %j is too long for quadratic work",
    (part) => {
      const text = part.repeat(100_000);
      const error = withStack(new Error(text, { cause: text }), `Error: a${text}`);
      expect(thrown(error)).toHaveProperty("stack");
    },
  );
});

describe("at the size limit", () => {
  test.each([10, 15_000, 16_000, 16_300, 16_370, 16_371, 100_000])(
    "the details do not shorten a message of %i bytes",
    (length) => {
      const message = "m".repeat(length);
      const errors = Array.from({ length: 50 }, (_, at) => new Error(`${at}${"\0".repeat(999)}`));
      const lastError = thrown(new AggregateError(errors, message));
      expect(lastError).toMatchObject(lastErrorOf({ message }) as object);
      // A server stores it as it is.
      expect(lastErrorOf(lastError)).toBe(lastError);
    },
  );

  test.each(["🤖", "\0", "x"])("stderr of %j keeps its end, in whole characters", async (unit) => {
    const error = { detail: "exit status 1" };
    const lastError = stored({ error, stderr: `${unit.repeat(30_000)}end` });
    expect(lastError).toMatchObject(error);
    expect(lastError.stderr).toMatch(new RegExp(`^${unit}{2000,4093}end$`, "u"));
    expect(lastErrorOf(lastError)).toBe(lastError);
  });
});

test("a cause is kept although a long stack or statement pushes it out", () => {
  const stderr = `java.lang.StackOverflowError\n${"\tat Bill.sum(Bill.java:3)\n".repeat(1_024)}`;
  const crash = stored({ error: { detail: "exit status 1" }, stderr });
  expect(causeText(crash)).toBe("exit status 1: java.lang.StackOverflowError");
  const query = new Error(`insert into "a" values ${"($1), ".repeat(9_000)} - deadlock detected`);
  expect(causeText(thrown(query))).toBe("deadlock detected");
  const wrapped = new Error("no bill", { cause: query });
  expect(causeText(thrown(wrapped))).toBe("no bill: deadlock detected");
});
