import { describe, expect, test } from "vitest";
import { apiErrorOf, LockdTransportError } from "../../../src/api/errors.ts";
import { type AttemptFailure, effectOf } from "../../../src/client/retry/failures.ts";
import {
  type AttemptEffect,
  type BodyState,
  mayResend,
} from "../../../src/client/retry/may-resend.ts";
import type { RetryDecision } from "../../../src/client/retry/retry.ts";
import {
  type CurrentState,
  emptyHistory,
  type RetrySettings,
  type ServerCallInfo,
} from "../../../src/client/retry/server-call.ts";
import { afterFailure, nextAttempt } from "../../../src/client/retry/server-policy.ts";
import {
  afterRouteFailure,
  emptyStoreHistory,
  type RouteFailure,
} from "../../../src/client/retry/store-policy.ts";

test.each<[boolean, BodyState, AttemptEffect, boolean]>([
  [true, "replayable", "not-sent", true],
  [true, "replayable", "refused", true],
  [true, "replayable", "unknown", true],
  [true, "intact", "unknown", true],
  [true, "consumed", "not-sent", false],
  [true, "consumed", "unknown", false],
  [false, "replayable", "not-sent", true],
  [false, "replayable", "refused", true],
  [false, "replayable", "unknown", false],
  [false, "intact", "refused", true],
  [false, "intact", "unknown", false],
  [false, "consumed", "refused", false],
])("mayResend: repeatable %s, body %s, effect %s: %s", (repeatable, body, effect, expected) => {
  expect(mayResend({ repeatable, body }, effect)).toBe(expected);
});

function textOf(decision: RetryDecision): string {
  if (decision.kind === "give-up") return "give up";
  return decision.pauseMs === undefined ? "at once" : `after ${decision.pauseMs} ms`;
}

function noResponse(effect: AttemptEffect): AttemptFailure {
  const toError = () => new LockdTransportError("transport", "no response");
  return { kind: "no-response", effect, toError };
}

function response(code: string, status: number): AttemptFailure {
  const error = apiErrorOf(code, "scripted", { status });
  const serverError = status >= 500 ? error : undefined;
  const effect = effectOf(serverError, false);
  return { kind: "response", effect, serverError, toError: () => error };
}

const failures = {
  down: noResponse("not-sent"),
  reset: noResponse("unknown"),
  passive: response("node_passive", 503),
  gateway: response("http_502", 502),
  gatewayTimeout: response("http_504", 504),
  internal: response("internal_error", 500),
  cutOff: response("store_unavailable", 503),
  held: response("waiting", 409),
  conflict: response("version_conflict", 409),
};

const settings: RetrySettings = {
  endpoints: ["a"],
  shuffle: false,
  failureRetries: 5,
  backoff: { baseMs: 1_000, maxMs: 5_000, multiplier: 2, jitterMs: 0, failureRetries: 5 },
  restartRetries: -1,
  hasSuccessor: false,
  mayBeProxied: true,
  command: undefined,
};

const clients = {
  "one server": settings,
  "two servers": { ...settings, endpoints: ["a", "b"], hasSuccessor: true },
  command: { ...settings, command: "default" },
} satisfies Record<string, RetrySettings>;

const release: ServerCallInfo = {
  settings,
  changes: true,
  repeatable: true,
  persistent: false,
  onlyStages: false,
  repeatableUntilMs: undefined,
  longPoll: undefined,
  startedMs: 0,
  deadlineMs: undefined,
  attemptLimitMs: 15_000,
  preferEndpoint: undefined,
  backoff: undefined,
};

const calls = {
  release,
  get: { ...release, changes: false },
  update: { ...release, persistent: true },
  "update with 5 ms left": { ...release, persistent: true, deadlineMs: 5 },
  increment: { ...release, persistent: true, repeatable: false },
  "enqueue with an expired key": { ...release, persistent: true, repeatableUntilMs: 0 },
  acquire: { ...release, longPoll: { waitsFor: "lease", seconds: 0 } },
  "dequeue in a transaction": {
    ...release,
    repeatable: false,
    longPoll: { waitsFor: "messages-in-transaction", seconds: 0 },
  },
} satisfies Record<string, ServerCallInfo>;

const now: CurrentState = {
  nowMs: 0,
  body: "replayable",
  isClosing: false,
  pollSecondsMax: Infinity,
  random: { fraction: () => 0.5 },
  health: { statusOf: () => "serving", isServing: () => true },
};

/** What follows when the first attempt of a call fails. */
function afterFirst(call: ServerCallInfo, failure: AttemptFailure): string {
  const first = nextAttempt(call, Object.freeze(emptyHistory), now);
  if (first.kind !== "send") return "too late";
  const { history, decision } = afterFailure(call, Object.freeze(first.history), failure, now);
  const next = decision.kind === "retry" ? nextAttempt(call, history, now) : undefined;
  return next?.kind === "send" ? `${next.endpoint} ${textOf(decision)}` : textOf(decision);
}

describe("the policy for servers", () => {
  test.each<[keyof typeof clients, keyof typeof calls, keyof typeof failures, string]>([
    ["one server", "get", "down", "give up"],
    ["one server", "release", "reset", "give up"],
    ["one server", "release", "gateway", "a after 10 ms"],
    ["one server", "update", "reset", "a after 10 ms"],
    ["one server", "update", "conflict", "give up"],
    ["one server", "update with 5 ms left", "reset", "give up"],
    ["one server", "increment", "passive", "a after 10 ms"],
    ["one server", "acquire", "held", "a after 1000 ms"],
    ["one server", "acquire", "gatewayTimeout", "a after 100 ms"],
    ["two servers", "get", "reset", "b at once"],
    ["two servers", "release", "cutOff", "b at once"],
    ["two servers", "release", "internal", "give up"],
    ["two servers", "increment", "down", "b at once"],
    ["two servers", "enqueue with an expired key", "down", "b at once"],
    ["command", "get", "internal", "a after 200 ms"],
    ["command", "increment", "down", "a after 200 ms"],
  ])("%s, %s, %s: %s", (client, call, failure, expected) => {
    expect(afterFirst({ ...calls[call], settings: clients[client] }, failures[failure])).toBe(
      expected,
    );
  });

  test.each(["increment", "enqueue with an expired key", "dequeue in a transaction"] as const)(
    "%s: no client resends it if it may have taken effect",
    (name) => {
      const unknown = Object.values(failures).filter(({ effect }) => effect === "unknown");
      const decisions = Object.values(clients).flatMap((client) =>
        unknown.map((failure) => afterFirst({ ...calls[name], settings: client }, failure)),
      );
      expect(decisions).toEqual(Array(15).fill("give up"));
    },
  );
});

describe("the policy for stores", () => {
  const lost = new LockdTransportError("transport", "lost", { outcomeUnknown: true });
  const error = apiErrorOf("node_passive", "scripted");
  const broken: RouteFailure = { kind: "connection-broken", error: lost, owner: {} };

  test.each<[string, boolean, RouteFailure[], string]>([
    ["a final error", true, [{ kind: "final", error }], "give up"],
    ["a new route", false, [{ kind: "moved", error }], "at once"],
    ["a leaving owner", false, [{ kind: "moved", error, pauseMs: 200 }], "after 200 ms"],
    ["a lost response", true, [broken], "after 10 ms"],
    ["a lost response", false, [broken], "give up"],
    ["six lost responses", true, Array(6).fill(broken), "give up"],
    [
      "the sixth at a new owner",
      true,
      [...Array(5).fill(broken), { ...broken, owner: {} }],
      "after 10 ms",
    ],
    ["six replaced engines", true, Array(6).fill({ kind: "engine-replaced", error }), "give up"],
  ])("%s, repeatable %s", (_name, repeatable, sequence, expected) => {
    let history = emptyStoreHistory;
    const decisions = sequence.map((failure) => {
      const result = afterRouteFailure({ repeatable, body: "replayable" }, history, failure);
      history = result.history;
      return textOf(result.decision);
    });
    expect(decisions.at(-1)).toBe(expected);
    expect(decisions.slice(0, -1)).not.toContain("give up");
  });
});
