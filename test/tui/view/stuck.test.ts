/** The first screen, and the pages and questions that it leads to. */
import { describe, expect, test } from "vitest";
import type { HaStatus } from "../../../src/api/observation.ts";
import type { Detail } from "../../../src/tui/source/dashboard-source.ts";
import {
  madeUpKeyDetail,
  madeUpLease,
  madeUpLetter,
  madeUpLook,
  madeUpNowMs,
  madeUpQueues,
  madeUpStatus,
} from "../support/made-up.ts";
import { Told } from "../support/told.ts";

const counts = { keysHeld: 0, keysMatching: 0, staged: 0, liveLeases: 0, waiters: 0 };
const calm = { leases: [], queues: [], transactions: [], counts };
const letters = [1, 2].map((at) => madeUpLetter("emails", at, `mailbox ${at} is full`));
const dead = { ...calm, queues: madeUpQueues.slice(0, 1), letters };

describe("the first screen", () => {
  test("names holder, waiters and since when, causes, and what is in doubt", () => {
    const awaited = [madeUpStatus(1, ["anna/CN=a#3d175d22f5ba1f63", "bob"])];
    const { screen } = new Told().look({ awaited, letters, counts: { ...counts, waiters: 2 } });
    expect(screen).toContain(
      "Stuck: 2 waiting for 1 key, 1,312 dead letters, 1 transaction in doubt",
    );
    expect(screen).toMatch(/order-000001 +worker-2-4712 +21s +anna\/CN=a +19s\n +bob +18s\n/);
    expect(screen).toMatch(/default\/emails +4m 59s ago +mailbox 1 is full/);
    expect(screen).toMatch(/default\/webhooks +1,310 in all/);
    expect(screen).toMatch(/gq000002 +15s +not decided in time: default\/orders/);
  });

  test("shortens no name while another column has room, and no reason at all", () => {
    const key = "customers/of/the/shop/00001";
    const leases = [madeUpLease(1, { key, owner: "w" })];
    expect(new Told().look({ ...calm, leases }).screen).toContain(`default/${key}`);
    const narrow = new Told().tell({ kind: "resized", columns: 44, rows: 30 });
    expect(narrow.look({ leases: [], queues: [] }).screen).toMatch(
      /not decided in time:\s+default/,
    );
  });

  test("a question counts the leases of a transaction, and pins the dead letters it saw", () => {
    const answered = (told: Told) => told.type("yes").press("enter").asked();
    const leases = [1, 2].map((at) => madeUpLease(at, { txnId: "t", staged: true }));
    const told = new Told({ writable: true }).look({ ...calm, leases }).type("R");
    expect(told.screen).toContain("Release 2 leases: the whole transaction of default/order-");
    expect(answered(told)).toMatchObject([{ action: { count: 2 } }]);
    told
      .look(dead)
      .type("X")
      .look({ ...dead, nowUnixMs: madeUpNowMs + 9_000 });
    expect(answered(told)).toMatchObject([{ action: { diedByUnix: madeUpNowMs / 1000 } }]);
  });

  test("an older server's waiters are counted, though not named", () => {
    const look = { ...calm, leases: [madeUpLease(1, { waiters: 3 })], counts: undefined };
    expect(new Told().look(look).screen).toMatch(/3 waiting for 1 key.*order-000001.* 3 waiting/s);
  });

  test("is calm only about what it has seen", () => {
    expect(new Told().look(calm).screen).toContain("✓ Nothing is stuck");
    const failure = { code: "transport", detail: "gone" };
    const lost = { kind: "lookFailed", server: 0, failure, nowMs: madeUpNowMs } as const;
    for (const told of [
      new Told(),
      new Told().look(calm).tell(lost),
      new Told().look({ ...calm, counts: { ...counts, waiters: undefined } }),
      new Told().look({ ...calm, moreQueues: true }),
      new Told().look({ ...calm, trouble: [{ part: "queues", ...failure }] }),
    ]) {
      expect(told.screen).not.toContain("Nothing is stuck");
    }
  });

  test("keeps the selected row in view in the smallest window", () => {
    const told = new Told().tell({ kind: "resized", columns: 40, rows: 9 }).look({ letters });
    const seen = new Set<string | undefined>();
    for (let step = 0; step < 6; step += 1) {
      seen.add(/^▸.*/m.exec(told.screen)?.[0]);
      told.press("down");
    }
    expect([seen.size, seen.has(undefined)]).toEqual([6, false]);
    expect(told.press("end", "end").screen).toContain("disk:///var/lib/lockd");
    expect(told.press("home").screen).toContain("Stuck:");
  });

  test("says who owns the store and how far a standby is behind", () => {
    const status = { owner: "east", frame: 7 } as HaStatus;
    const owners = [
      { endpoint: "https://a", status: { ...status, active: true } },
      { endpoint: "https://b", status: { ...status, active: false, behindMs: 2_500 } },
    ];
    const told = new Told().look(calm).tell({ kind: "owners", server: 0, owners });
    expect(told.screen).toContain("owned by east; standby https://b is 2.5s behind");
    expect(told.type("5").screen).toMatch(/https:\/\/b +standby +2.5s +7 +east/);
  });
});

describe("a page", () => {
  const pages = (told: Told) => told.asked().filter(({ kind }) => kind === "detail").length;

  test("is loaded again after each poll and each of its events, one request at a time", () => {
    const told = new Told().look().type("2j").press("enter").answer(madeUpKeyDetail("x"));
    const { namespace, key } = madeUpLease(1);
    const happen = (kind: string, name = key) => {
      const events = [{ id: kind, kind, atUnixMs: madeUpNowMs, namespace, key: name }];
      return told.tell({ kind: "happened", server: 0, events, tally: new Map() });
    };
    expect(pages(happen("lease_expired", "another"))).toBe(0);
    happen("lease_renewed").answer(madeUpKeyDetail("x"));
    happen("lease_renewed").answer(madeUpKeyDetail("changed"));
    expect(told.screen).toMatch(/2 waiting +anna, since .*latest events\n.*"changed"/s);
    expect(told.screen.match(/renewed|granted|expired/g)).toEqual(["renewed", "granted"]);
    expect(pages(told.look().look())).toBe(1);
  });

  test("releases the lease that it shows, wherever the list has moved", () => {
    const told = new Told({ writable: true }).look().type("2").press("enter");
    told.answer(madeUpKeyDetail("x")).look(calm).type("R").type("yes").press("enter");
    const action = { kind: "release", lease: { leaseId: madeUpLease(1).leaseId } };
    expect(told.asked().at(-1)).toMatchObject({ kind: "act", action });
    expect(told.state.overlay?.kind).toBe("detail");
  });

  test("of a queue leads to its dead letters, and back", () => {
    const [summary] = madeUpLook(dead).queues;
    const queue = {
      kind: "queue",
      summary,
      stats: { waitingConsumers: 0 },
      dead: { letters, damaged: [] },
    };
    const told = new Told({ writable: true }).look(dead).type("3").press("enter");
    told.answer(queue as unknown as Detail).press("down", "enter");
    const payload = { bytes: 2, remark: "", lines: ["{}"] };
    expect(told.effects).toMatchObject([{ subject: { messageId: letters[1]?.messageId } }]);
    told.answer({ kind: "message", summary, message: letters[1], payload } as Detail);
    expect(told.screen).toMatch(/dead letter in default\/emails.*mailbox 2 is full.*payload.*{}/s);
    expect(told.press("escape").screen).toMatch(/^▸.*mailbox 2/m);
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
  expect(new Told().look(dead).type(key).screen).toContain("start with --write");
  const told = new Told({ writable: true }).look(dead).type(key);
  expect(told.screen).toContain(question);
  expect(told.type("yes").press("enter").asked()).toMatchObject([{ kind: "act", action }]);
});
