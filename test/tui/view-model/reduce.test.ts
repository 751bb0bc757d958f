import { describe, expect, test } from "vitest";
import { listRows } from "../../../src/tui/view-model/layout.ts";
import { pollRequest, requestKeyOf } from "../../../src/tui/view-model/polls.ts";
import { focused, screenNames } from "../../../src/tui/view-model/state.ts";
import { DashboardDriver, leases } from "../support/driver.ts";
import { sampleLease, sampleNowMs, sampleSnapshot } from "../support/sample-data.ts";

describe("screens", () => {
  test("numbers and arrows choose a screen, wrapping around", () => {
    const driver = new DashboardDriver();
    screenNames.forEach((name, at) => {
      expect(driver.type(String(at + 1)).state.screen).toBe(name);
    });
    expect(driver.press("right").state.screen).toBe("overview");
    expect(driver.press("left").state.screen).toBe("schedules");
    expect(driver.type("8").state.screen).toBe("schedules");
  });

  test("q and Ctrl-C quit, Ctrl-C also from an input line and a prompt", () => {
    expect(new DashboardDriver().type("q").asked()).toEqual([{ kind: "quit" }]);
    expect(new DashboardDriver().type("/").press("interrupt").asked()).toContainEqual({
      kind: "quit",
    });
    const asking = new DashboardDriver({ writable: true }).poll().type("2R");
    expect(asking.state.overlay?.kind).toBe("confirm");
    expect(asking.press("interrupt").asked()).toContainEqual({ kind: "quit" });
  });

  test("pasted lines go into the line that is typed, and are never taken for keys", () => {
    const driver = new DashboardDriver()
      .type("2/")
      .dispatch({ kind: "pasted", text: "orders\r\nqueue\n" });
    expect(driver.state.input?.text).toBe("orders queue");
    expect(driver.press("escape").dispatch({ kind: "pasted", text: "3q\n" }).state.screen).toBe(
      "keys",
    );
    expect(driver.state.notice?.text).toContain("press / or : first");
    const asking = new DashboardDriver({ writable: true }).poll().type("2R");
    asking.dispatch({ kind: "pasted", text: "yes\n" });
    expect(asking.state.overlay).toMatchObject({ kind: "confirm", typed: "" });
    // Some terminals paste without brackets.
    asking.press("escape").type("Ryes\r");
    expect(asking.state.overlay).toMatchObject({ kind: "confirm", typed: "" });
    asking.type("\u001bRyes\r");
    expect(asking.asked()).not.toContainEqual(expect.objectContaining({ kind: "act" }));
  });

  test("a q in an input line is a letter", () => {
    const driver = new DashboardDriver().type("/q");
    expect(driver.state.input?.text).toBe("q");
    expect(driver.asked()).not.toContainEqual({ kind: "quit" });
  });
});

describe("lists", () => {
  test("arrows and letters move, and stop at the ends", () => {
    const driver = new DashboardDriver().poll({ leases: leases(40) }).type("2");
    expect(driver.press("up").selected).toBe(sampleLease(0).key);
    expect(driver.press("down").type("j").selected).toBe(sampleLease(2).key);
    expect(driver.type("k").selected).toBe(sampleLease(1).key);
    expect(driver.press("end").selected).toBe(sampleLease(39).key);
    expect(driver.press("down").selected).toBe(sampleLease(39).key);
    expect(driver.type("g").selected).toBe(sampleLease(0).key);
    expect(driver.press("pageDown").state.selections.keys.index).toBe(listRows(driver.state));
  });

  test("the chosen row is always in the window, and the window is never past the end", () => {
    const driver = new DashboardDriver().poll({ leases: leases(60) }).type("2");
    const height = listRows(driver.state);
    const moves = ["down", "pageDown", "end", "up", "pageUp", "home"] as const;
    let seed = 7;
    for (let step = 0; step < 400; step += 1) {
      seed = (seed * 48_271) % 2_147_483_647;
      driver.press(moves[seed % moves.length] ?? "down");
      const { index, top } = driver.state.selections.keys;
      expect(index).toBeGreaterThanOrEqual(top);
      expect(index).toBeLessThan(top + height);
      expect(top).toBeLessThanOrEqual(60 - height);
    }
  });

  test("the selection stays on its key when others come and go", () => {
    const driver = new DashboardDriver().poll({ leases: leases(40) }).type("2");
    driver.press("pageDown", "pageDown", "up");
    const before = driver.selected;
    const { index, top } = driver.state.selections.keys;
    driver.poll({ leases: leases(40).slice(3) });
    expect(driver.selected).toBe(before);
    expect(driver.state.selections.keys).toMatchObject({ index: index - 3, top: top - 3 });
  });

  test("when the selected key is gone, the row in its place is selected", () => {
    const driver = new DashboardDriver()
      .poll({ leases: leases(4) })
      .type("2")
      .press("down");
    driver.poll({ leases: [sampleLease(0), sampleLease(2), sampleLease(3)] });
    expect(driver.selected).toBe(sampleLease(2).key);
    driver.poll({ leases: [] });
    expect(driver.selected).toBe("nothing");
    expect(driver.state.selections.keys.index).toBe(0);
  });

  test("moving past either end of a page requests the next or the previous one", () => {
    const driver = new DashboardDriver().poll({ leases: leases(200), cursor: "200" }).type("2");
    driver.type("j".repeat(199));
    expect(driver.asked()).toEqual([]);
    driver.press("down");
    expect(driver.asked()).toEqual([{ kind: "refresh" }]);
    expect(pollRequest(driver.state, 0).after).toBe("200");
    driver.poll({ leases: leases(50, 200) });
    expect(driver.selected).toBe(sampleLease(200).key);
    expect(focused(driver.state).pages.keys?.at(-1)?.offset).toBe(200);
    driver.press("up");
    expect(pollRequest(driver.state, 0).after).toBeUndefined();
    driver.poll({ leases: leases(200), cursor: "200" });
    expect(driver.selected).toBe(sampleLease(199).key);
  });

  test("End turns every page up to the last lease, and Home goes back to the first", () => {
    const driver = new DashboardDriver().poll({ leases: leases(200), cursor: "200" }).type("2GG");
    expect(focused(driver.state).pages.keys).toHaveLength(1);
    driver.poll({ leases: leases(200, 200), cursor: "400" });
    expect(pollRequest(driver.state, 0).after).toBe("400");
    expect(driver.poll({ leases: leases(60, 400) }).selected).toBe(sampleLease(459).key);
    expect(driver.screen).toContain("460 of");
    expect(pollRequest(driver.press("home").state, 0).after).toBeUndefined();
  });

  test("another key stops End on its way", () => {
    const driver = new DashboardDriver().poll({ leases: leases(200), cursor: "200" }).type("2Gj");
    driver.poll({ leases: leases(200, 200), cursor: "400" });
    expect(pollRequest(driver.state, 0).after).toBe("200");
  });

  test("a response to an outdated request is dropped", () => {
    const driver = new DashboardDriver().poll({ leases: leases(3) });
    const requestKey = requestKeyOf(pollRequest(driver.state, 0));
    driver.type("2o");
    const late = sampleSnapshot({ leases: leases(9) });
    driver.dispatch({ kind: "polled", server: 0, snapshot: late, requestKey, nowMs: sampleNowMs });
    expect(focused(driver.state).snapshot?.leases).toHaveLength(3);
  });

  test("a page that has become empty falls back to the previous one", () => {
    const driver = new DashboardDriver().poll({ leases: leases(200), cursor: "200" }).type("2");
    driver.press("end").poll({ leases: [] });
    expect(pollRequest(driver.state, 0).after).toBeUndefined();
  });
});

describe("filter and commands", () => {
  test("a filter works while it is typed, Enter keeps it, Escape takes it away", () => {
    const driver = new DashboardDriver().poll({ leases: leases(40) }).type("2/");
    driver.type("000007");
    expect(driver.selected).toBe(sampleLease(7).key);
    expect(pollRequest(driver.state, 0).filter).toBe("000007");
    expect(driver.asked()).toContainEqual({ kind: "refresh" });
    driver.press("enter");
    expect(driver.state.input).toBeUndefined();
    expect(driver.state.filters.keys).toBe("000007");
    driver.press("escape");
    expect(driver.state.filters.keys).toBe("");
    driver.type("/worker-1").press("escape");
    expect(driver.state.filters.keys).toBe("");
  });

  test("every screen has a filter of its own", () => {
    const driver = new DashboardDriver().poll().type("3/emails").press("enter").type("4");
    expect(driver.state.filters.transactions).toBe("");
    expect(driver.type("3").selected).toBe("queue");
    expect(driver.state.filters.queues).toBe("emails");
  });

  test("a command and its Enter that come in one piece are run", () => {
    const driver = new DashboardDriver().type(":order name\r");
    expect(driver.state).toMatchObject({ input: undefined, order: "name" });
    expect(new DashboardDriver().type(":keyx\u007fs\rj").state.screen).toBe("keys");
  });

  test("backspace on an empty line leaves a command, but not a filter", () => {
    const erased = (text: string) =>
      new DashboardDriver().type(text).press("backspace", "backspace").state.input;
    expect(erased(":a")).toBeUndefined();
    expect(erased("/a")).toEqual({ kind: "filter", text: "" });
  });

  test.each([
    ["queues", { screen: "queues" }],
    ["qu", {}],
    ["que", { screen: "queues" }],
    ["order name", { order: "name" }],
    ["ns billing default", { namespaces: ["billing", "default"] }],
    ["pause", { paused: true }],
  ])(":%s", (text, expected) => {
    const driver = new DashboardDriver().type(":").type(text).press("enter");
    expect(driver.state).toMatchObject(expected);
    if (text === "qu") expect(driver.state.notice?.text).toContain("one of queues, quit");
  });

  test(":q quits; unknown commands and missing arguments show a warning", () => {
    expect(new DashboardDriver().type(":q").press("enter").asked()).toEqual([{ kind: "quit" }]);
    const notice = (text: string) =>
      new DashboardDriver().type(":").type(text).press("enter").state.notice?.text ?? "";
    expect(notice("frobnicate")).toBe('unknown command "frobnicate": see ?');
    expect(notice("order sideways")).toContain("name or expiry");
    expect(notice("key")).toContain(":key orders");
    expect(notice("server 9")).toContain("there are 1 servers");
  });

  test(":key opens any key, in the given namespace", () => {
    const driver = new DashboardDriver().type(":key billing:a/b").press("enter");
    const subject = { kind: "key", namespace: "billing", key: "a/b" };
    expect(driver.asked()).toMatchObject([{ kind: "detail", server: 0, subject }]);
  });
});
