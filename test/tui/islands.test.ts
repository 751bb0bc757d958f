/** The dashboard of a cluster: finding, selecting and losing islands, and `lockd dev --islands`. */

import { describe, expect, test } from "vitest";
import { failure } from "../../src/api/errors.ts";
import type { TxnSummary } from "../../src/api/transactions.ts";
import { cellWidth } from "../../src/cli/output/cells.ts";
import { collectOut } from "../../src/cli/output/output.ts";
import type { Transfers } from "../../src/features/islands/cli/dev/transfers.ts";
import { type OnceOptions, printOnce } from "../../src/tui/once.ts";
import { newSentences } from "../../src/tui/view/screen-reader.ts";
import { pollRequest, requestKeyOf } from "../../src/tui/view-model/polls.ts";
import { screenNames } from "../../src/tui/view-model/state.ts";
import { checkedScreen } from "./support/checked-screen.ts";
import {
  ClusterDriver,
  cachedIslands,
  names,
  snapshotOf,
  urlOf,
} from "./support/cluster-driver.ts";
import { sampleLease, sampleNowMs, sampleTransactions } from "./support/sample-data.ts";

test("a transaction over islands says so, and names the holders on those that respond", () => {
  const driver = new ClusterDriver().hearsAll();
  const [txn] = sampleTransactions as [TxnSummary];
  for (const [server, own] of names.entries()) {
    const lease = sampleLease(1, {
      key: "sum",
      owner: `at-${own}`,
      staged: true,
      txnId: txn.txnId,
    });
    const participants = [{ ...lease, backendHash: `hash-${own}`, applied: false }];
    const transactions = [{ ...txn, shared: true as const, participants }];
    const snapshot = { ...snapshotOf(own), leases: [lease], transactions };
    const requestKey = requestKeyOf(pollRequest(driver.state, server));
    driver.dispatch({ kind: "polled", server, snapshot, requestKey, nowMs: sampleNowMs });
  }
  expect(driver.type("4").screen).toMatch(
    /sum@eu +at-eu +3s\n over islands +sum@us +at-us +3s\n +sum@ap +at-ap +3s\n/,
  );
  driver.press("enter").answer({ kind: "unexplained", isForbidden: true });
  // Only this island's key is a link.
  expect(driver.press("down").screen).toMatch(/over islands.*▸ default\/sum@eu.*sum@ap +held by/s);
  expect(driver.press("escape").loses(1).loses(2).screen).toMatch(/at-eu +3s\n over islands\n\n/);
});

describe("finding islands", () => {
  test("each island that a server names is watched once, also one that joins later", () => {
    const driver = new ClusterDriver().hearsAll();
    const watched = (...all: string[]) =>
      all.map((name) => ({
        kind: "watchIsland",
        island: { name, endpoints: [urlOf(name)], isOwn: false },
      }));
    expect(driver.asked()).toEqual(watched("us", "ap"));
    expect(driver.header).toBe(" island [● eu] ● us  ● ap   live  leader eu");
    driver.hears(1, "us", { all: [...names, "sa"] });
    expect(driver.asked()).toEqual(watched("sa"));
    expect(driver.header).toContain("○ sa");
  });

  test("the cached islands are used only if the first server does not respond", () => {
    expect(new ClusterDriver({ cachedIslands }).loses(0).header).toContain("[✗ eu] ○ us  ○ ap");
    expect(new ClusterDriver({ cachedIslands }).poll().loses(0).state.servers).toHaveLength(1);
  });

  test("islands without names, of another cluster, or under --each are not added", () => {
    const { islands = [] } = snapshotOf("eu").islands ?? {};
    const unnamed = islands.map((one) => ({ ...one, name: undefined }));
    const foreign = { all: ["eu"], islands };
    const plain = new ClusterDriver().hears(0, "eu", { name: undefined, islands: unnamed });
    expect(plain.header).toContain(urlOf("eu"));
    for (const driver of [
      plain,
      new ClusterDriver().hears(0, "eu", foreign),
      new ClusterDriver({ discoversIslands: false }).hears(0, "eu"),
    ]) {
      expect([driver.effects, driver.state.servers.length]).toEqual([[], 1]);
    }
  });
});

describe("selecting an island", () => {
  test("Tab and :island change the header, the lists and the target of a page", () => {
    const driver = new ClusterDriver().hearsAll().press("tab").type("2");
    expect([driver.header, driver.selected]).toEqual([
      expect.stringContaining("[● us]"),
      "key-of-us",
    ]);
    expect(driver.screen).toContain("tab next island");
    expect(driver.press("backTab").selected).toBe("key-of-eu");
    driver.type(":island ap\r");
    expect([driver.header, driver.selected]).toEqual([
      expect.stringContaining("[● ap]"),
      "key-of-ap",
    ]);
    expect(driver.speech).toContain("Island ap: live, 1 keys held.");
    expect(driver.speech).toContain("Island eu, not shown: live, 1 keys held.");
    expect(driver.press("enter").asked().at(-1)).toMatchObject({ kind: "detail", server: 2 });
  });

  test("an unknown name is answered with the known ones", () => {
    const driver = new ClusterDriver().hearsAll().type(":island mars\r");
    expect(driver.screen).toContain("say which island: eu, us, ap");
    expect(driver.state.focus).toBe(0);
  });

  test("the cluster screen names the leader and the voters", () => {
    const { screen } = new ClusterDriver().hearsAll().type("5");
    expect(screen).toMatch(/leader +eu \(https:\/\/eu.example:9341\), term 1/);
    expect(screen).toMatch(/● +us https:\/\/us.example:9341 +voter +yes/);
  });
});

describe("losing an island", () => {
  const afterLoss = { down: ["eu"], leaderEndpoint: urlOf("us"), term: 2 };

  test("its data stays, and another island reports the cluster", () => {
    const driver = new ClusterDriver().hearsAll().loses(0).hears(1, "us", afterLoss);
    expect(driver.header).toMatch(/\[✗ eu\] ● us .*not reachable.* leader us$/);
    expect(driver.screen).toMatch(/islands +leader us +term 2, 2 of 3 voters respond/);
    expect(driver.type("2").selected).toBe("key-of-eu");
    expect(driver.type("5").screen).toMatch(/as seen by +us\n leader +us /);
    expect(driver.speech).toContain("The cluster as seen by us.");
  });

  test("it has no current data, and no uptime", () => {
    const driver = new ClusterDriver().hearsAll().loses(0);
    expect(driver.screen).toContain("No current data from eu: nothing is stuck elsewhere");
    const rowOf = (screen: string) => screen.split("\n").find((row) => /^.{1,3}✗ +eu /.test(row));
    expect(rowOf(driver.type("5").screen)).toMatch(/ -$/);
  });

  test("a voter that is down is in the headline, although nothing is stuck", () => {
    const { screen } = new ClusterDriver().hearsAll({ down: ["ap"] });
    expect(screen).toMatch(/! Nothing is stuck, but island ap \S+ does not[\s─┐│]+respond/);
  });

  test("a lost majority is on the first screen although the selected island is down", () => {
    const driver = new ClusterDriver().hearsAll().loses(0).loses(1);
    driver.hears(2, "ap", { down: ["eu", "us"] });
    expect(driver.header).toMatch(/no majority$/);
    expect(driver.screen).toContain("no majority: 1 of 3 voters respond");
  });

  test("an island of another cluster does not report for it", () => {
    const driver = new ClusterDriver().hearsAll().loses(0).loses(2);
    driver.hears(1, "us", { clusterId: "other" });
    expect(driver.type("5").screen).not.toContain("as seen by");
    expect(driver.header).not.toContain("leader");
  });

  test("a commit that has yet to reach an island is stuck only after some seconds", () => {
    const inDoubtFor = (seconds: number): string => {
      const doubt = {
        shared: true,
        inDoubt: true,
        inDoubtSinceUnix: sampleNowMs / 1000 - seconds,
      } as const;
      const transactions = sampleTransactions.slice(1, 2).map((one) => ({ ...one, ...doubt }));
      return new ClusterDriver().hearsAll().reports("eu", { transactions }).screen;
    };
    expect(inDoubtFor(1)).toContain("Nothing is stuck:");
    expect(inDoubtFor(4)).toContain("Stuck: 1 transaction in doubt");
  });

  test("without a leader nothing is stuck or blocked", () => {
    const driver = new ClusterDriver().hearsAll({ leaderEndpoint: undefined });
    expect(driver.screen).toContain("Nothing is stuck:");
    expect(driver.type("5").screen).toContain("each island coordinates by itself");
    expect(driver.screen).not.toContain("blocked");
  });
});

describe("--once", () => {
  async function once(down: readonly string[], output: OnceOptions["output"] = "text") {
    const openIsland = ({ name }: { name: string }) => ({
      poll: async () => {
        if (down.includes(name)) throw failure("transport", `${name} is down`);
        return snapshotOf(name, { down });
      },
    });
    const sources = [{ label: urlOf("eu"), source: openIsland({ name: "eu" }) }];
    const options = { writable: false, refreshMs: 2_000, cachedIslands };
    let error: unknown;
    const text = await collectOut(() =>
      printOnce({ sources, openIsland, options, output, columns: 100, hasUnicode: true }).catch(
        (thrown: unknown) => {
          error = thrown;
        },
      ),
    );
    return { text: checkedScreen(text), error };
  }

  test("prints the state of all islands, and the lists of the selected one", async () => {
    const { text, error } = await once(["ap"]);
    expect(text).toMatch(/✗ +ap +not reachable.*island \[● eu\].*key-of-eu.*CLUSTER/s);
    expect([text.includes("key-of-us"), error]).toEqual([false, undefined]);
  });

  test("fails if the selected island is down, after printing the cluster", async () => {
    const { text, error } = await once(["eu"]);
    expect(text).toMatch(/eu is down.*as seen by +us.*2 of 3 voters/s);
    expect(error).toMatchObject({ code: "transport" });
  });

  test("JSON stays one overview", async () => {
    const { text } = await once([], "json");
    expect(JSON.parse(text)).toMatchObject({ server: urlOf("eu"), leases: [{ key: "key-of-eu" }] });
  });
});

describe("under lockd dev --islands", () => {
  const dev = (more = {}) => new ClusterDriver({ controlsIslands: true, writable: true, ...more });
  const moved = (committed: number, us?: number) => {
    const balances = [
      ["eu", 90 + committed],
      ["us", us],
      ["ap", 110 - committed],
    ] as const;
    const transfers: Transfers = { committed, interrupted: us ? 0 : 1, balances, sum: 300 };
    return { kind: "transferred", transfers } as const;
  };

  test("K and S act on the island that the footer names", () => {
    // They ask nothing, so they never follow rows that may move under the cursor.
    const driver = dev().hearsAll().press("down", "down");
    expect([driver.selected, driver.screen]).toEqual([
      "key-of-us",
      expect.stringContaining("K kill eu"),
    ]);
    driver.press("down", "down").asked();
    expect(driver.screen).toContain("K kill us  S restart us");
    expect(driver.type("K").asked()).toEqual([{ kind: "control", server: 1, verb: "kill" }]);
    expect(driver.type("6").screen).toContain("K kill eu");
    expect(driver.type("S").asked()).toEqual([{ kind: "control", server: 0, verb: "restart" }]);
  });

  test.each([
    [{ controlsIslands: false }, "only lockd dev --islands can kill"],
    [{ writable: false }, "read-only: start without --readonly"],
  ])("with %o nothing is killed", (more, warning) => {
    const driver = dev(more).hearsAll();
    driver.asked();
    expect(driver.type("K").screen).toContain(warning);
    expect([driver.effects, driver.screen.includes("K kill")]).toEqual([[], false]);
  });

  test("the header claims a current sum only while it knows every balance", () => {
    const driver = dev().hearsAll().type("3").dispatch(moved(5, 100));
    expect(driver.screen).toContain("─ 5 transfers, sum 300 = eu 95 + us 100 + ap 105 ─");
    driver.dispatch(moved(6));
    expect(driver.screen).toContain("last sum 300, now eu 96 + us ? + ap 104; 1 interrupted");
  });

  test("a screen reader hears of an island that is left out, not of every transfer", () => {
    const driver = dev().hearsAll().dispatch(moved(5, 100));
    const before = driver.speech;
    expect(newSentences(before, driver.dispatch(moved(6, 100)).speech)).toEqual([]);
    expect(newSentences(before, driver.dispatch(moved(7)).speech)).toEqual([
      "Transfers leave out us. The last sum was 300.",
    ]);
  });

  test("five islands, one with a long name, fit every width", () => {
    const all = ["x".repeat(63), "us", "ap", "sa", "af"];
    const driver = dev().hearsAll({ all }).loses(0).dispatch(moved(1_234));
    for (const columns of [40, 47, 60, 80, 120]) {
      for (const screen of screenNames) {
        driver.dispatch({ kind: "resized", columns, rows: 23 }).type(`:${screen}\r`);
        expect(driver.screen.split("\n").filter((one) => cellWidth(one) > columns)).toEqual([]);
        expect(driver.header).toMatch(/\[✗ x.*x\]/);
      }
    }
  });
});
