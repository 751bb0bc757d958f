/** The plain table of `lockd top`, and the lines of `lockd watch`. */
import { expect, test } from "vitest";
import type { StatusResult } from "../../../../src/api/keys.ts";
import type { Overview, OverviewLease } from "../../../../src/api/observation.ts";
import { cellWidth } from "../../../../src/cli/output/cells.ts";
import { overviewText } from "../../../../src/features/watch/cli/top.ts";
import { changeLine, missedText } from "../../../../src/features/watch/cli/watch.ts";

const lease: OverviewLease = {
  namespace: "default",
  key: "orders",
  owner: "web-7",
  leaseId: "l",
  txnId: "t",
  fencingToken: 42,
  acquiredAtUnix: 1,
  expiresAtUnix: 2,
  remainingMs: 83_000,
  waiters: 2,
  version: 17,
  staged: true,
};

const overview: Overview = {
  version: "1.0.0",
  mode: "server",
  store: "mem://",
  uptimeMs: 3_700_000,
  draining: false,
  nowUnixMs: 0,
  counts: { keysHeld: 3, keysMatching: 3, staged: 1, liveLeases: 3, waiters: 2 },
  complete: true,
  leases: [lease, { ...lease, key: "k".repeat(60), staged: false, owner: "a\u001b[31m\n" }],
  cursor: "x",
  queues: [
    {
      namespace: "default",
      queue: "mail",
      ready: 5,
      delayed: 0,
      retrying: 0,
      inFlight: 12,
      dead: 1,
      oldestAgeSeconds: 61,
    },
  ],
  moreQueues: false,
  transactions: [
    {
      txnId: "dc2n19irpqc3go6bsp70",
      state: "commit",
      participants: [
        { namespace: "default", key: "a", backendHash: "", applied: true },
        { namespace: "default", key: "b", backendHash: "", applied: false },
      ],
      createdAtUnix: 1,
      updatedAtUnix: 1,
      expiresAtUnix: 2,
      tcTerm: 0,
      inDoubt: true,
    },
  ],
  moreTransactions: false,
  tc: { mode: "local" },
  qrfState: "disengaged",
  trouble: [{ part: "queues", code: "store_unavailable", detail: "busy" }],
};

test("what was cut short is not shown as none, or as an exact count", () => {
  const text = overviewText({
    ...overview,
    counts: { keysHeld: 0, keysMatching: 0, staged: 0, liveLeases: 0, waiters: 0 },
    complete: false,
    leases: [],
    queues: overview.queues.map((one) => ({ ...one, atLeast: ["messages"] })),
    moreQueues: true,
    moreTransactions: true,
  });
  expect(text).not.toContain("no key is held");
  expect(text).toContain("0 held at least, 0 staged at least");
  expect(text).toMatch(/mail +5\+ +0\+ +12\+ +1 /);
  expect(text).toMatch(/not every queue is shown.*\n.*not every transaction is shown/);
});

test("one table: aligned, cut to its columns, and free of control characters", () => {
  expect(overviewText(overview)).toBe(
    [
      "lockd 1.0.0  mem://  up 1h 01m",
      "3 held, 1 staged, 2 waiting",
      "",
      "! queues: store_unavailable: busy",
      `${"KEY".padEnd(44)}  OWNER    TOKEN    LEFT  WAIT  VER`,
      `${"default/orders".padEnd(44)}  web-7       42  1m 23s     2   17  staged`,
      `default/${"k".repeat(14)}~${"k".repeat(21)}  a?[31m?     42  1m 23s     2   17`,
      "... and 1 more",
      "",
      "QUEUE         READY  DELAYED  IN FLIGHT  DEAD  OLDEST  RETRYING",
      "default/mail      5        0         12     1  1m 01s         0",
      "",
      "TRANSACTION           STATE   APPLIED",
      "dc2n19irpqc3go6bsp70  commit      1/2  IN DOUBT",
      "",
    ].join("\n"),
  );
});

test.each([60, 80, 120])("no line is longer than a window of %d columns", (columns) => {
  const owner = "worker-on-a-machine-with-a-name";
  const leases = [lease, { ...lease, key: "customers/of/the/shop/in-europe/0001", owner }];
  const wide = { ...lease, key: "漢字".repeat(20), owner: "漢".repeat(30) };
  const trouble = [{ part: "queues", code: "store_unavailable", detail: "b".repeat(99) }] as const;
  const text = overviewText({ ...overview, leases: [...leases, wide], trouble }, columns);
  for (const line of text.split("\n")) expect(cellWidth(line), line).toBeLessThanOrEqual(columns);
  expect(text).toContain("1m 23s     2   17  staged");
});

test("an empty inline overview says that waiters are unknown", () => {
  const counts = {
    ...overview.counts,
    keysHeld: 0,
    keysMatching: 0,
    staged: 0,
    waiters: undefined,
  };
  const rest = { leases: [], queues: [], transactions: [], trouble: [], cursor: undefined };
  const text = overviewText({ ...overview, ...rest, counts, mode: "inline" });
  expect(text).toBe(
    "lockd 1.0.0  mem://  inline\n0 held, 0 staged, waiting known to a server only\n\n" +
      "no key is held\n",
  );
});

test("an event is one line", () => {
  const at = { id: "x.1", atUnixMs: Date.UTC(2026, 0, 2, 12, 3, 4, 123) };
  const key = { namespace: "default", key: "orders" };
  expect(
    changeLine({
      ...at,
      ...key,
      kind: "lease_granted",
      owner: "web-7",
      fencingToken: 42,
      expiresAtUnix: Date.UTC(2026, 0, 2, 12, 3, 34) / 1000,
    }),
  ).toBe("12:03:04.123Z  granted    default/orders  web-7  token 42  until 12:03:34Z");
  expect(changeLine({ ...at, ...key, kind: "state_removed", version: 18, coalesced: true })).toBe(
    "12:03:04.123Z  removed    default/orders  version 18  (newest)",
  );
  expect(
    changeLine({
      ...at,
      namespace: "default",
      kind: "queue_settled",
      queue: "mail",
      messageId: "m1",
      outcome: "ack",
    }),
  ).toBe("12:03:04.123Z  settled    default/mail/m1  ack");
});

test("missed events are explained", () => {
  const at = { id: "x.1", atUnixMs: 0, kind: "missed" as const };
  expect(missedText({ ...at, missed: 12 }, false)).toBe("missed 12 events");
  expect(missedText(at, true)).toMatch(
    /^events may have been missed; newer states are shown again/,
  );
});

test("a small window gets a part of every table, and whole numbers", () => {
  const leases = Array.from({ length: 40 }, () => ({ ...lease, key: "k".repeat(60) }));
  const waiting = [{ owner: "anna", sinceUnixMs: -65_000 }];
  const awaited = [{ ...lease, held: true, waiting } as unknown as StatusResult];
  const many = { ...overview, leases, awaited, cursor: undefined };
  for (const [columns, rows] of [
    [40, 14],
    [80, 23],
  ] as const) {
    const text = overviewText(many, columns, rows);
    expect(text.trimEnd().split("\n")).toHaveLength(rows);
    for (const line of text.split("\n")) expect(cellWidth(line), line).toBeLessThanOrEqual(columns);
    expect(text).toMatch(/WAITED FOR.*1m 05s.*1m 23s.*and \d+ more.*mail .*1m 01s.*IN DOUBT/s);
  }
});
