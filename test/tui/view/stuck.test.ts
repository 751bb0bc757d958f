/** The first screen, and the pages and questions that it leads to. */
import { describe, expect, test } from "vitest";
import type { HaStatus } from "../../../src/api/observation.ts";
import type { Detail } from "../../../src/tui/source/dashboard-source.ts";
import { DashboardDriver } from "../support/driver.ts";
import {
  sampleKeyDetail,
  sampleLease,
  sampleLetter,
  sampleNowMs,
  sampleQueues,
  sampleSnapshot,
  sampleStatus,
} from "../support/sample-data.ts";

const counts = { keysHeld: 0, keysMatching: 0, staged: 0, liveLeases: 0, waiters: 0 };
const healthy = { leases: [], queues: [], transactions: [], counts };
const letters = [1, 2].map((at) => sampleLetter("emails", at, `mailbox ${at} is full`));
const dead = { ...healthy, queues: sampleQueues.slice(0, 1), letters };

test("a list that was cut short is not called empty", () => {
  const cutShort = { ...healthy, complete: false, moreTransactions: true, moreInDoubt: true };
  const driver = new DashboardDriver().poll(cutShort);
  expect(driver.screen).toContain("Nothing known is stuck: not every transaction was looked at");
  expect(driver.type("2").screen).not.toContain("no key is held");
  expect(driver.type("4").screen).toContain("not every transaction was looked at");
});

describe("the first screen", () => {
  test("names holder, waiters and since when, causes, and what is in doubt", () => {
    const awaited = [sampleStatus(1, ["anna/CN=a#3d175d22f5ba1f63", "bob"])];
    const driver = new DashboardDriver().dispatch({ kind: "resized", columns: 120, rows: 49 });
    const { screen } = driver.poll({ awaited, letters, counts: { ...counts, waiters: 2 } });
    expect(screen).toContain(
      "Stuck: 2 waiting for 1 key, 1,312 dead letters, 1 transaction in doubt",
    );
    expect(screen).toMatch(/order-000001 +anna\/CN=a and 1 more, for 19s; held by worker-2-4712/);
    expect(screen).toMatch(/default\/emails +mailbox 1 is full, 4m 59s ago/);
    expect(screen).toMatch(/default\/webhooks +1,310 in all/);
    expect(screen).toMatch(/gq000002 +not decided in time: default\/orders/);
  });

  test("gives its spare lines to a long reason", () => {
    const narrow = new DashboardDriver().dispatch({ kind: "resized", columns: 50, rows: 30 });
    expect(narrow.poll({ leases: [], queues: [] }).screen).toMatch(
      /not decided in time:[\s│]+default\/orders/,
    );
  });

  test("a question counts the leases of a transaction, and pins the dead letters it saw", () => {
    const answered = (driver: DashboardDriver) => driver.type("yes").press("enter").asked();
    const leases = [1, 2].map((at) => sampleLease(at, { txnId: "t", staged: true }));
    const driver = new DashboardDriver({ writable: true }).poll({ ...healthy, leases }).type("R");
    expect(driver.screen).toContain("Release 2 leases: the whole transaction of default/order-");
    expect(answered(driver)).toMatchObject([{ action: { count: 2 } }]);
    driver
      .poll(dead)
      .type("X")
      .poll({ ...dead, nowUnixMs: sampleNowMs + 9_000 });
    expect(answered(driver)).toMatchObject([{ action: { diedByUnix: sampleNowMs / 1000 } }]);
  });

  test("is calm only about what it has seen", () => {
    expect(new DashboardDriver().poll(healthy).screen).toContain("✓ Nothing is stuck");
    const failure = { code: "transport", detail: "gone" };
    const lost = { kind: "pollFailed", server: 0, failure, nowMs: sampleNowMs } as const;
    for (const driver of [
      new DashboardDriver(),
      new DashboardDriver().poll(healthy).dispatch(lost),
      new DashboardDriver().poll({ ...healthy, counts: { ...counts, waiters: undefined } }),
      new DashboardDriver().poll({ ...healthy, moreQueues: true }),
      new DashboardDriver().poll({ ...healthy, trouble: [{ part: "queues", ...failure }] }),
    ]) {
      expect(driver.screen).not.toContain("Nothing is stuck");
    }
  });

  test("says that the store has failed, and what to do", () => {
    const storeFault = { code: "store_failed", detail: "EIO", needsRestart: true };
    const ha = { active: true, ownerEndpoints: ["http://a"], storeFault } as unknown as HaStatus;
    const { screen } = new DashboardDriver().poll({ ...healthy, ha });
    expect(screen).toContain("Stuck: the store cannot be used");
    expect(screen).toMatch(/store_failed: EIO;.*restart/s);
  });

  test.for([
    [0, "the disk is full"],
    [2 ** 20, "the disk is nearly full"],
  ] as const)("with %i bytes left, says that %s", ([spaceLeftBytes, text]) => {
    const driver = new DashboardDriver().poll({ ...healthy, spaceLeftBytes });
    expect(driver.screen).toContain(`Stuck: ${text}`);
    expect(driver.press("enter").screen).toMatch(/lockd\s+queue\s+purge/);
  });

  test("keeps the selected row in view in the smallest window", () => {
    const driver = new DashboardDriver()
      .dispatch({ kind: "resized", columns: 40, rows: 9 })
      .poll({ awaited: ["a", "b", "c"].map((owner, at) => sampleStatus(at + 1, [owner])) });
    const seen = new Set<string | undefined>();
    for (let step = 0; step < 6; step += 1) {
      seen.add(/^│▸.*/m.exec(driver.screen)?.[0]);
      driver.press("down");
    }
    expect([seen.size, seen.has(undefined)]).toEqual([6, false]);
    expect(driver.screen).toContain("Stuck:");
  });

  test("says who owns the store and how far a standby is behind", () => {
    const status = { owner: "east", frame: 7 } as HaStatus;
    const owners = [
      { endpoint: "https://a", status: { ...status, active: true } },
      { endpoint: "https://b", status: { ...status, active: false, behindMs: 2_500 } },
    ];
    const driver = new DashboardDriver()
      .poll(healthy)
      .dispatch({ kind: "owners", server: 0, owners });
    expect(driver.screen).toMatch(/owned by east; standby https:..b is 2.5s[\s│]+behind/);
    expect(driver.type("5").screen).toMatch(/https:\/\/b +standby +2.5s +7 +east/);
  });
});

describe("a page", () => {
  const pages = (driver: DashboardDriver) =>
    driver.asked().filter(({ kind }) => kind === "detail").length;

  test("is loaded again after each poll and each of its events, one request at a time", () => {
    const driver = new DashboardDriver()
      .poll()
      .type("2j")
      .press("enter")
      .answer(sampleKeyDetail("x"));
    const { namespace, key } = sampleLease(1);
    const happen = (kind: string, name = key) => {
      const events = [{ id: kind, kind, atUnixMs: sampleNowMs, namespace, key: name }];
      return driver.dispatch({ kind: "eventsReceived", server: 0, events, tally: new Map() });
    };
    expect(pages(happen("lease_expired", "another"))).toBe(0);
    happen("lease_renewed").answer(sampleKeyDetail("x"));
    happen("lease_renewed").answer(sampleKeyDetail("changed"));
    expect(driver.screen).toMatch(/2 waiting +anna, since .*latest events\n.*"changed"/s);
    expect(driver.screen.match(/renewed|granted|expired/g)).toEqual(["renewed", "granted"]);
    expect(pages(driver.poll().poll())).toBe(1);
  });

  test("releases the lease that it shows, wherever the list has moved", () => {
    const driver = new DashboardDriver({ writable: true }).poll().type("2").press("enter");
    driver.answer(sampleKeyDetail("x")).poll(healthy).type("R").type("yes").press("enter");
    const action = { kind: "release", lease: { leaseId: sampleLease(1).leaseId } };
    expect(driver.asked().at(-1)).toMatchObject({ kind: "act", action });
    expect(driver.state.overlay?.kind).toBe("detail");
  });

  test("of a queue leads to its dead letters, and back", () => {
    const [summary] = sampleSnapshot(dead).queues;
    const queue = {
      kind: "queue",
      summary,
      stats: { waitingConsumers: 0 },
      dead: { items: letters, looked: 2 },
      live: { items: [], looked: 0 },
      damaged: [],
    };
    const driver = new DashboardDriver({ writable: true }).poll(dead).type("3").press("enter");
    driver.answer(queue as unknown as Detail).press("down", "enter");
    const payload = { bytes: 2, remark: "", lines: ["{}"] };
    expect(driver.effects).toMatchObject([{ subject: { messageId: letters[1]?.messageId } }]);
    driver.answer({ kind: "message", summary, message: letters[1], payload } as Detail);
    expect(driver.screen).toMatch(
      /dead letter in default\/emails.*mailbox 2 is full.*payload.*{}/s,
    );
    expect(driver.press("escape").screen).toMatch(/^▸.*mailbox 2/m);
  });
});

test.each([
  [
    "d",
    "Put back 1 dead letter of default/emails?",
    { count: 1, messageId: letters[0]?.messageId },
  ],
  ["x", "Delete 1 dead letter of default/emails for good?", { kind: "purge", count: 1 }],
  ["D", "Put back all 2 dead letters of default/emails?", { kind: "redrive", count: 2 }],
  ["X", "Delete all 2 dead letters of default/emails for good?", { kind: "purge", count: 2 }],
])("%s asks: %s", (key, question, action) => {
  expect(new DashboardDriver().poll(dead).type(key).screen).toContain("start with --write");
  const driver = new DashboardDriver({ writable: true }).poll(dead).type(key);
  expect(driver.screen).toContain(question);
  expect(driver.type("yes").press("enter").asked()).toMatchObject([{ kind: "act", action }]);
});
