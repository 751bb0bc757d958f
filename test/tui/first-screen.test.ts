/** The panels of the first screen, over several islands. */
import { describe, expect, test } from "vitest";
import type { QueueSummary } from "../../src/api/queues.ts";
import type { TxnSummary } from "../../src/api/transactions.ts";
import { cellWidth } from "../../src/cli/output/cells.ts";
import type { Snapshot } from "../../src/tui/source/dashboard-source.ts";
import { asciiGlyphs, lineText } from "../../src/tui/view/line.ts";
import { rowsOf, selectedRow } from "../../src/tui/view-model/rows.ts";
import { focused } from "../../src/tui/view-model/state.ts";
import { ClusterDriver, names } from "./support/cluster-driver.ts";
import { screenLines } from "./support/drawing.ts";
import { DashboardDriver, leases } from "./support/driver.ts";
import {
  sampleLease,
  sampleLetter,
  sampleNowMs,
  sampleQueues,
  sampleSnapshot,
  sampleStatus,
  sampleTransactions,
} from "./support/sample-data.ts";

const counts = { keysHeld: 0, keysMatching: 0, staged: 0, liveLeases: 0, waiters: 0 };
const idle = { leases: [], queues: [], transactions: [], counts };
const [pending, , inDoubt] = sampleTransactions as [TxnSummary, TxnSummary, TxnSummary];

function queue(name: string, more: Partial<QueueSummary> = {}): QueueSummary {
  return { ...(sampleQueues[0] as QueueSummary), queue: name, ready: 1, dead: 0, ...more };
}

function busy(): Partial<Snapshot> {
  const { leases, queues, transactions, counts } = sampleSnapshot();
  const letters = [sampleLetter("emails", 1, "the mailbox is full, ".repeat(9))];
  return { leases, queues, transactions, counts, letters, awaited: [sampleStatus(4, ["anna"])] };
}

function cluster(columns = 80, rows = 23, more = {}): ClusterDriver {
  const driver = new ClusterDriver({ writable: true, ...more }).hearsAll();
  for (const name of names) driver.reports(name, idle);
  driver.dispatch({ kind: "resized", columns, rows }).asked();
  return driver;
}

/** The rows of the panel with that key, in a stacked screen. */
function panel({ screen }: DashboardDriver, key: number): string[] {
  const [, rows = ""] = new RegExp(`├ \\[${key}\\].*\\n((?:│.*\\n)*)`).exec(screen) ?? [];
  const texts = rows.split("\n").map((row) => row.replace(/[│▸ ]+/g, " ").trim());
  return texts.filter((text) => text !== "");
}

const sizes = [
  [40, 9],
  [60, 15],
  [80, 23],
  [120, 34],
  [140, 23],
  [160, 49],
] as const;

describe.for(sizes)("at %d by %d", ([columns, rows]) => {
  test("rows move no column, and no frame while they fit", () => {
    const places = ({ screen }: DashboardDriver) =>
      screen.split("\n").map((text) => {
        const marks = text.matchAll(/[┌┐├┤└┘]|^│|││|│$|\b(TOKEN|LEFT|READY|WORKERS|AGE)\b/g);
        return [...marks].map((mark) => `${mark[0]}${mark.index}`).join();
      });
    const driver = cluster(columns, rows);
    const before = places(driver);
    const few = { ...idle, leases: leases(1), queues: [queue("a")] };
    expect(places(driver.reports("eu", few))).toEqual(before);
    const kinds = new Set(before);
    expect(new Set(places(driver.reports("eu", busy()).reports("ap", busy())))).toEqual(kinds);
    expect(new Set(places(driver.loses(2).press("down", "down")))).toEqual(kinds);
  });

  test("the cursor is visible on every row, and ASCII fills the window exactly", () => {
    const driver = cluster(columns, rows, { tips: ["lockd get orders"] });
    driver.reports("eu", busy()).reports("us", busy()).loses(1);
    for (const _ of rowsOf(driver.state)) {
      expect(driver.screen.match(/▸/g)).toHaveLength(1);
      const lines = screenLines({ state: driver.state, glyphs: asciiGlyphs }).map(lineText);
      expect([lines.length, Math.max(...lines.map(cellWidth))]).toEqual([rows, columns]);
      expect(lines.join("")).toMatch(/^[ -~]*$/);
      driver.press("down");
    }
  });
});

test("panels are stacked below 150 columns and two island names, and left out below 16 lines", () => {
  expect(cluster(159, 34).screen).toMatch(/^├ \[4\] staged/m);
  expect(cluster(160, 34).screen).toMatch(/\[2\] leases.*\[4\] staged/);
  const single = (columns: number) =>
    new DashboardDriver().poll().dispatch({ kind: "resized", columns, rows: 34 }).screen;
  expect([149, 150].map((columns) => single(columns).includes("┐┌"))).toEqual([false, true]);
  expect([15, 14].map((rows) => cluster(80, rows).screen.includes("[2]"))).toEqual([true, false]);
  expect(new DashboardDriver().poll().screen).not.toContain("[5]");
});

test("a large window plots the selected queue, or else the first", () => {
  const driver = cluster(156, 40).reports("us", { ...idle, queues: [queue("a"), queue("b")] });
  expect(driver.press("end").screen).toMatch(/default\/a on us ─.*backlog .*arrivals/s);
  expect(driver.press("home", "down").screen).toContain("default/b on us ─");
});

describe("the verdict", () => {
  test("adds up all islands, and names a silent one first", () => {
    const dead = { ...idle, queues: [queue("mail", { dead: 2 })] };
    const driver = cluster().reports("us", dead).reports("ap", dead);
    expect(driver.screen).toContain("! Stuck: 4 dead letters ─");
    expect(driver.loses(2).screen).toContain("No current data from ap: elsewhere 2 dead letters");
  });

  test("is not cut off while lines are left", () => {
    const queues = [queue("a", { retrying: 400, dead: 1_000 }), queue("b", { dead: 1 })];
    const { screen } = cluster().reports("eu", { ...busy(), queues });
    expect(screen).toMatch(/1 transaction[\s─┐│]+in[\s─┐│]+doubt/);
  });

  test("is a lower bound if not every queue was read", () => {
    const queues = [..."abcdefgh"].map((name) => queue(name, { unservedSeconds: 99 }));
    const driver = cluster().reports("eu", { ...idle, queues });
    expect(driver.screen).toMatch(/Stuck: 8 jobs without a worker.* 2 more │/s);
    driver.reports("us", { ...idle, moreQueues: true });
    expect(driver.screen).toMatch(/Stuck: at least 8 jobs without a worker.* 2\+ more │/s);
  });

  test("says of failed jobs `at least` while any job is ready", () => {
    const failing = queue("hooks", { ready: 0, retrying: 3 });
    const driver = cluster().reports("eu", { ...idle, queues: [failing] });
    expect(driver.screen).toMatch(/Failing: 3 failed jobs.*hooks +3 failed/s);
    driver.reports("us", { ...idle, queues: [queue("other")] });
    expect(driver.screen).toMatch(/Failing: at least 3 failed jobs.*hooks +3 failed/s);
    driver.reports("eu", { ...idle, queues: [{ ...failing, ready: 1 }] });
    expect(driver.screen).toMatch(/hooks +at least 3 failed/);
    expect(driver.speech.join()).toContain("hooks: at least 3 retrying");
  });
});

describe("the most urgent comes first", () => {
  test("of what is stuck, with the kinds taking turns", () => {
    const queues = [queue("a", { dead: 1, retrying: 1 }), queue("b", { unservedSeconds: 99 })];
    const awaited = [1, 2].map((at) => sampleStatus(at, ["anna"]));
    const work = { ...idle, queues, awaited, transactions: [inDoubt] };
    const { screen } = cluster(100, 69).reports("us", work).loses(2);
    const kinds = [...screen.matchAll(/^│.(?:us|ap\?) +(in doubt|\w+)/gm)].slice(0, 7);
    expect(kinds.map(([, kind]) => kind).join()).toBe(
      "transport,in doubt,waiting,late,retrying,dead,waiting",
    );
  });

  test("of leases: most waiters, then least time left, and a silent island last", () => {
    const held = (key: string, remainingMs: number, waiters = 0) =>
      sampleLease(1, { key, remainingMs, waiters });
    const driver = cluster(80, 30)
      .reports("eu", { leases: [held("silent", 1_000, 9)] })
      .reports("us", { leases: [held("later", 9_000), held("awaited", 60_000, 1)] })
      .reports("ap", { leases: [held("soon", 5_000)] })
      .loses(0);
    expect(panel(driver, 2).map((row) => row.split(" ", 2).join(" "))).toEqual([
      "us default/awaited",
      "ap default/soon",
      "us default/later",
      "eu? default/silent",
    ]);
  });

  test("a key with waiters leads the leases, even from beyond the page that was polled", () => {
    const awaited = [{ ...sampleStatus(500, ["anna"]), waiters: 99 }];
    const many = { ...counts, keysHeld: 1_000, keysMatching: 1_000 };
    const driver = new DashboardDriver().poll({ leases: leases(200), awaited, counts: many });
    expect(panel(driver, 2)[0]).toMatch(/order-000500 worker/);
    expect(driver.screen).toContain("leases  996 more");
  });

  test("of queues: late, failing, then fullest", () => {
    const late = queue("late", { unservedSeconds: 99 });
    const driver = cluster(80, 30)
      .reports("eu", { ...idle, queues: [queue("small"), queue("failing", { retrying: 1 })] })
      .reports("ap", { ...idle, queues: [queue("full", { ready: 900 }), late] });
    const order = panel(driver, 3).map((row) => /\/(\w+)/.exec(row)?.[1]);
    expect(order).toEqual(["late", "failing", "full", "small"]);
  });

  test("of staged changes the oldest, with a transaction over islands only once", () => {
    const part = (island: string, more: Partial<TxnSummary>): TxnSummary => {
      const key = { namespace: "default", key: "k", backendHash: `hash-${island}`, applied: false };
      return { ...pending, participants: [key], ...more };
    };
    const shared = { shared: true, txnId: "shared" } as const;
    const older = { txnId: "same", createdAtUnix: pending.createdAtUnix - 60 };
    const driver = cluster(80, 30)
      .reports("eu", { ...idle, transactions: [part("eu", shared)] })
      .reports("us", { ...idle, transactions: [part("us", shared), part("us", older)] })
      .reports("ap", { ...idle, transactions: [part("ap", older)] });
    const changes = () => panel(driver, 4).map((row) => row.split(" -")[0]);
    expect(changes()).toEqual(["k@us", "k@ap", "k@eu, k@us"]);
    driver.loses(1);
    expect(changes()).toEqual(["k@ap", "k@eu", "k@us?"]);
  });
});

test("a title counts what does not fit, as a lower bound if a poll was cut short", () => {
  const queues = [..."abcde"].map((name) => queue(name));
  const driver = cluster().reports("eu", { queues }).reports("us", { queues });
  expect(driver.screen).toContain("[3] queues  2 more ─");
  expect(driver.reports("ap", { moreQueues: true }).screen).toContain("[3] queues  3+ more ─");
});

test("an empty panel claims nothing of an island that does not respond", () => {
  expect(panel(cluster(), 3)).toEqual(["no queue has messages"]);
  expect(panel(cluster().loses(2), 3)).toEqual(["not known"]);
});

test("a holder's own name outlasts that of its certificate", () => {
  const owner = "ci-runner-9/CN=builders#3d175d22f5ba1f63";
  const driver = cluster().reports("eu", { leases: [sampleLease(1, { owner, staged: true })] });
  expect([panel(driver, 2)[0], panel(driver, 4)[0]].join()).toMatch(/ ci-runner-9 .* ci-runner-9 /);
});

test("the next step shows despite the demo's tips, and despite -n", () => {
  const late = { ...idle, queues: [queue("mail", { unservedSeconds: 99 })] };
  const demo = cluster(80, 23, { tips: ["lockd get orders"] });
  expect(demo.screen).toContain("└ try in another shell");
  expect(demo.reports("us", late).screen).toContain("└ next: start a worker");
  const narrowed = cluster(80, 23, { namespaces: ["default"] }).reports("us", late);
  expect(narrowed.screen).toMatch(/└ next: start a worker.*\n.*namespaces default/);
});

describe("the keys", () => {
  const work = { ...idle, leases: [sampleLease(1)], queues: [queue("mail", { ready: 5 })] };

  test.for(["2", "3", "4"])("%s opens the island of the selected row", (key) => {
    const driver = cluster().reports("ap", work).press("down");
    expect(focused(driver.type(key).state).label).toBe("ap");
    expect(driver.type("1").selected).toBe("queue");
    // From a list, they stay on its island.
    expect(focused(driver.type("2").press("tab").type(key).state).label).toBe("eu");
  });

  test("an empty list names its island, also in speech", () => {
    const driver = cluster().reports("ap", work).press("tab").type("3");
    expect(driver.screen).toContain("no queue has messages on us; Tab shows the next island");
    expect(driver.speech).toContain("The list is empty on us.");
  });

  test("Enter loads a page from the island of its row", () => {
    const asked = cluster().reports("us", work).press("enter").asked();
    expect(asked).toMatchObject([{ kind: "detail", server: 1 }]);
  });

  test.for([
    ["R", [], { kind: "release", lease: { leaseId: sampleLease(1).leaseId } }],
    ["C", ["down"], { kind: "purgeMessages", queue: "mail" }],
  ] as const)("%s goes to the row that it names, however the rows move", ([key, moves, action]) => {
    const driver = cluster().reports("us", work);
    expect(driver.press(...moves).type(key).screen).toContain("On us: ");
    expect(driver.speech[0]).toMatch(/^On us: /);
    // The same names, more urgent, on the other islands.
    const twin = sampleLease(1, { leaseId: "other", waiters: 3 });
    const rivals = { leases: [twin], queues: [queue("mail", { dead: 9 })] };
    driver.reports("eu", rivals).reports("ap", rivals).reports("us", idle).press("tab");
    expect(driver.type("yes").press("enter").asked()).toMatchObject([{ server: 1, action }]);
  });

  test("nothing can be changed on a silent island, but on the others", () => {
    const driver = cluster().reports("eu", work).reports("us", work).loses(0);
    expect(driver.press("down", "down").type("R").screen).toContain("nothing can be changed");
    expect(driver.press("up").type("R").screen).toContain("On us: Release");
  });

  test("the cursor stays on its row when others pass it, and while time passes", () => {
    const driver = cluster()
      .reports("eu", { leases: leases(2, 1) })
      .press("down");
    driver.reports("us", { leases: leases(2, 1).map((one) => ({ ...one, remainingMs: 900 })) });
    driver.dispatch({ kind: "tick", nowMs: sampleNowMs + 60_000 });
    expect(selectedRow(driver.state)).toMatchObject({ server: 0, item: { key: "order-000002" } });
  });
});

describe("what a row cuts off is on its page", () => {
  const joined = ({ screen }: DashboardDriver) => screen.replace(/\s/g, "");

  test("a long name", () => {
    const key = `${"customers/".repeat(12)}last`;
    const driver = cluster().reports("us", { leases: [sampleLease(1, { key })] });
    expect(joined(driver)).not.toContain(key);
    expect(joined(driver.press("enter"))).toContain(key);
  });

  test("the problem of a job, and the command for it", () => {
    const messageId = "0192f0c1-7c1e-7000-8000-000000000001";
    const longJobs = { count: 1, messageId, owner: "encoder-".repeat(9), runningSeconds: 900 };
    const driver = cluster().reports("us", { ...idle, queues: [queue("video", { longJobs })] });
    const page = joined(driver.press("enter"));
    expect(page).toContain(`${longJobs.owner}mayhang,for15m`);
    expect(page).toContain(`lockdqueuecancelvideo${messageId}-ndefault`);
  });
});
