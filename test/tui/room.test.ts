/** How the dashboard uses the width and the height of its window. */
import { describe, expect, test } from "vitest";
import type { QueueSummary } from "../../src/api/queues.ts";
import type { Snapshot } from "../../src/tui/source/dashboard-source.ts";
import { lineText, unicodeGlyphs } from "../../src/tui/view/line.ts";
import { leasesPanel, queuesPanel, stagedPanel } from "../../src/tui/view/overview-panels.ts";
import { firstScreen } from "../../src/tui/view-model/first-screen.ts";
import { selectedRow } from "../../src/tui/view-model/rows.ts";
import { ClusterDriver, names } from "./support/cluster-driver.ts";
import { DashboardDriver, leases } from "./support/driver.ts";
import { sampleLetter, sampleQueues, sampleSnapshot } from "./support/sample-data.ts";

const counts = { keysHeld: 0, keysMatching: 0, staged: 0, liveLeases: 0, waiters: 0 };
const idle = { leases: [], queues: [], transactions: [], counts };
const none = { ready: 0, delayed: 0, retrying: 0, inFlight: 0, dead: 0 };

function queue(name: string, more: Partial<QueueSummary> = {}): QueueSummary {
  return { ...(sampleQueues[0] as QueueSummary), ...none, queue: name, ...more };
}

function resized(driver: DashboardDriver, columns: number, rows: number): DashboardDriver {
  return driver.dispatch({ kind: "resized", columns, rows });
}

function single(work: Partial<Snapshot>): DashboardDriver {
  return new DashboardDriver().poll({ ...idle, ...work });
}

function cluster(work: Partial<Snapshot>): DashboardDriver {
  const driver = new ClusterDriver().hearsAll();
  for (const name of names) driver.reports(name, name === "eu" ? { ...idle, ...work } : idle);
  return driver;
}

/** A title may cover a heading, so those of the lists come from their panels. */
function headingsOf({ state, screen: text }: DashboardDriver): readonly string[] {
  const words = (line: string) =>
    line.match(/\b[A-Z][A-Z/]+\b/g)?.filter((word) => word !== "TIME");
  if (state.screen !== "overview") return words(text.split("\n")[3] ?? "") ?? [];
  const screen = firstScreen(state);
  const lists = [leasesPanel, queuesPanel, stagedPanel].flatMap((panelOf) => {
    const isHalf = screen.isWide && panelOf !== queuesPanel;
    const columns = Math.floor(state.size.columns / (isHalf ? 2 : 1)) - 2;
    const within = { ...state, size: { ...state.size, columns } };
    const { head } = panelOf({ state: within, glyphs: unicodeGlyphs, screen });
    return words(head ? lineText(head) : "")?.map((word) => `${panelOf.name} ${word}`) ?? [];
  });
  return [...lists, ...(words(/.*ISLAND.*/.exec(text)?.[0] ?? "") ?? [])];
}

const { leases: held, transactions } = sampleSnapshot();
const kindsOfQueues = {
  plain: [queue("a", { ready: 3 })],
  delayed: [queue("a", { delayed: 3 })],
  retrying: [queue("a", { delayed: 3, retrying: 1 })],
  paused: [queue("a", { paused: true })],
  everything: [queue("a", { delayed: 3, retrying: 1, paused: true, rate: "100/10m" })],
};

describe("a wider window has every column of a narrower one", () => {
  function expectNoLoss(driver: DashboardDriver): void {
    let before: readonly string[] = [];
    for (let columns = 40; columns <= 210; columns += 1) {
      const now = headingsOf(resized(driver, columns, 34));
      expect(now, `at ${columns}`).toEqual(expect.arrayContaining([...before]));
      before = now;
    }
    expect(before.length).toBeGreaterThan(2);
  }

  test.for([single, cluster])("on the first screen, for %o", (driverOf) => {
    expectNoLoss(driverOf({ leases: held, transactions, queues: kindsOfQueues.plain }));
  });

  test.for(["2", "4", "5", "6", "7"])("on screen %s", (key) => {
    expectNoLoss(new DashboardDriver().poll().type(key));
  });

  test.for(Object.entries(kindsOfQueues))("in the list of queues: %s", ([, queues]) => {
    expectNoLoss(single({ queues }).type("3"));
  });
});

test.for([single, cluster])("delayed jobs show at every width, for %o", (driverOf) => {
  for (const key of ["1", "3"]) {
    const driver = driverOf({ queues: [queue("later", { delayed: 25 })] }).type(key);
    for (let columns = 40; columns <= 170; columns += 1) {
      expect(resized(driver, columns, 23).screen, `at ${columns}`).toMatch(/ 0 +25 +0\b/);
    }
  }
});

test("the title of the queues covers no heading of a count", () => {
  const driver = single({ queues: Array.from({ length: 60 }, (_, at) => queue(`q${at}`)) });
  for (let columns = 45; columns <= 100; columns += 1) {
    const heading = columns < 72 ? /\d\d more .*READY/ : /\d\d more .*BACKLOG.*READY/;
    expect(resized(driver, columns, 23).screen, `at ${columns}`).toMatch(heading);
  }
});

test.for([
  ["default", "default", /[│▸]mail .*\n│ monthly-invoices /],
  ["billing", "billing", /[│▸]mail .*\n│ monthly-invoices /],
  ["shop", "default", /[│▸]monthly-invoices .*\n│ shop\/mail /],
  ["default", "billing", /[│▸]billing\/\S*…\S* .*\n│ default\/mail /],
] as const)("names in %s and %s lose an implied namespace before they are cut", (row) => {
  const [ofShort, ofLong, shown] = row;
  const queues = [
    queue("monthly-invoices", { namespace: ofLong }),
    queue("mail", { namespace: ofShort }),
  ];
  expect(single({ queues }).screen).toMatch(shown);
});

const letters = (name: string) => [1, 2, 3].map((at) => sampleLetter(name, at, "full"));
const dead = (list: string) => ({
  queues: [...list].map((name) => queue(name, { dead: 9 })),
  letters: [...list].flatMap(letters),
});

describe.for([
  [80, 23],
  [120, 34],
  [160, 49],
] as const)("at %d by %d", ([columns, rows]) => {
  const crowds: Record<string, Partial<Snapshot>> = {
    leases: { leases: leases(60).map((lease) => ({ ...lease, waiters: 0, staged: false })) },
    queues: { queues: Array.from({ length: 60 }, (_, at) => queue(`q${at}`, { ready: 1 })) },
    "staged changes": {
      leases: [],
      otherStaged: leases(60).map((lease) => ({ ...lease, waiters: 0, staged: true })),
    },
    "stuck rows": dead("abcdefghijklmnop"),
  };

  test.for(Object.keys(crowds))("no line is blank while %s are hidden", (kind) => {
    for (const driverOf of [single, cluster]) {
      const { screen } = resized(driverOf(crowds[kind] ?? {}), columns, rows);
      expect(screen).toMatch(/\d+ more/);
      // A plot's line may have nothing but its axes.
      expect(screen).not.toMatch(/^│ +(││ +)?│$/m);
      expect(screen.split("\n").at(-2)).toMatch(/^└/);
    }
  });
});

test("panels that hide rows share the blank lines evenly, and take no more than they need", () => {
  const queues = (length: number) => Array.from({ length }, (_, at) => queue(`q${at}`));
  const free = leases(30).map((lease) => ({ ...lease, waiters: 0, staged: false }));
  const roomOf = (work: Partial<Snapshot>) => firstScreen(single(work).state).room;
  expect(roomOf({})).toMatchObject({ stuck: 3, leases: 4, queues: 4, staged: 4 });
  expect(roomOf({ queues: queues(5) })).toMatchObject({ stuck: 3, queues: 5, staged: 4 });
  const both = roomOf({ leases: free, queues: queues(30) });
  expect(both).toMatchObject({ stuck: 2, leases: 6, queues: 6, staged: 1 });
});

test("a long error keeps its lines while leases are hidden", () => {
  const detail = `${"the server says something long; ".repeat(5)}and then the cause`;
  const failure = { code: "transport", detail };
  const driver = single({
    leases: leases(3, 20)
      .concat(leases(3, 40), leases(30, 60))
      .map((lease) => ({ ...lease, waiters: 0 })),
  });
  driver.dispatch({ kind: "pollFailed", server: 0, failure, nowMs: driver.state.nowMs });
  expect(driver.screen).toMatch(/the\s[\s│]*cause/);
});

test("`N more` counts each hidden dead letter", () => {
  const low = (work: Partial<Snapshot>) => resized(single(work), 80, 9).screen;
  expect(low(dead("ab"))).toMatch(/default\/a +and 6 more +9 more │/);
  const queues = [..."ab"].map((name) => queue(name, { dead: 9, atLeast: ["dead"] }));
  expect(low({ ...dead("ab"), queues })).toMatch(/ 9\+ more │/);
});

test("beside each other, the cursor goes from the leases to the staged changes", () => {
  const driver = resized(single({ leases: held.slice(2, 3), queues: [queue("a")] }), 160, 49);
  const kinds = [0, 1, 2].map(
    (at) => selectedRow(at ? driver.press("down").state : driver.state)?.kind,
  );
  expect(kinds).toEqual(["lease", "transaction", "queue"]);
});
