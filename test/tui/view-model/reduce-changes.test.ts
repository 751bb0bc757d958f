import { describe, expect, test } from "vitest";
import { type DashboardEvent, focused } from "../../../src/tui/view-model/state.ts";
import { DashboardDriver, leases } from "../support/driver.ts";
import { sampleEvents, sampleKeyDetail, sampleLease, sampleNowMs } from "../support/sample-data.ts";

describe("details", () => {
  test("a response is shown, unless the detail was closed or is another one", () => {
    const driver = new DashboardDriver().poll().type("2").press("enter");
    const [effect] = driver.asked();
    if (effect?.kind !== "detail") throw new Error("no detail was asked for");
    const detail = sampleKeyDetail("x");
    driver.dispatch({ kind: "detailLoaded", subject: { ...effect.subject }, detail });
    expect(driver.state.overlay).not.toHaveProperty("detail");
    driver.dispatch({ kind: "detailLoaded", subject: effect.subject, detail });
    expect(driver.state.overlay).toMatchObject({ detail });
    driver.press("escape").dispatch({ kind: "detailLoaded", subject: effect.subject, detail });
    expect(driver.state.overlay).toBeUndefined();
  });

  test("scrolling ends with the text", () => {
    const driver = new DashboardDriver().poll().type("2").press("enter");
    const [effect] = driver.asked();
    if (effect?.kind !== "detail") throw new Error("no detail was asked for");
    const lines = Array.from({ length: 100 }, (_, at) => String(at));
    const detail = sampleKeyDetail("x", lines);
    driver.dispatch({ kind: "detailLoaded", subject: effect.subject, detail });
    driver.press("end");
    const { overlay } = driver.state;
    expect(driver.screen).toMatch(/\n {2}99\n\n esc back/);
    expect(driver.press("down").state.overlay).toEqual(overlay);
    expect(driver.press("home").state.overlay).toMatchObject({ top: 0 });
  });

  test("an event's detail opens without a request", () => {
    const driver = new DashboardDriver();
    const events = sampleEvents(3);
    driver.dispatch({ kind: "eventsReceived", server: 0, events, tally: new Map() });
    driver.type("6").press("enter");
    expect(driver.state.overlay).toMatchObject({ kind: "event", event: events[2] });
    expect(driver.asked()).toEqual([]);
  });

  test("y copies the name, on a row and on its page; Y the lease id or the state", () => {
    const driver = new DashboardDriver().poll().type("2yY");
    const copies = () => driver.asked().map((effect) => effect.kind === "copy" && effect.text);
    expect(copies()).toEqual([sampleLease(0).key, sampleLease(0).leaseId]);
    driver
      .press("down", "enter")
      .answer(sampleKeyDetail("x", ["{", "}"]))
      .type("yY");
    expect(copies()).toEqual([sampleLease(1).key, "{\n}"]);
    const empty = new DashboardDriver().type("2y");
    expect(empty.asked()).toEqual([]);
    expect(empty.state.notice?.text).toBe("nothing to copy");
  });
});

test("only what belongs to the chosen namespaces and queues is shown", () => {
  const driver = new DashboardDriver();
  const happen = (...namespaces: readonly string[]): void => {
    const events = namespaces.map((namespace, at) => ({
      ...sampleEvents(1)[0],
      namespace,
      id: String(at),
    }));
    driver.dispatch({
      kind: "eventsReceived",
      server: 0,
      events,
      tally: new Map(),
    } as DashboardEvent);
  };
  const shown = () => focused(driver.state).events.map(({ namespace }) => namespace);
  happen("mine", "other");
  driver.type(":ns mine").press("enter");
  expect(shown()).toEqual(["mine"]);
  happen("other", "mine", "other");
  expect(shown()).toEqual(["mine", "mine"]);
  driver.poll();
  const { queues, transactions } = focused(driver.state).snapshot ?? {};
  expect([queues, transactions]).toEqual([[], []]);
  driver.type(":ns default").press("enter").poll();
  expect(focused(driver.state).snapshot?.queues).toHaveLength(4);
});

describe("changes", () => {
  test("read-only is the default, for keys and for commands", () => {
    for (const text of ["2R", "3D", "3X", "2:release\n"]) {
      const driver = new DashboardDriver().poll();
      for (const key of text) driver.press(key === "\n" ? "enter" : { text: key });
      expect(driver.state.overlay).toBeUndefined();
      expect(driver.state.notice?.text).toContain("read-only");
      expect(driver.asked().filter(({ kind }) => kind === "act")).toEqual([]);
    }
  });

  test("only the whole word and Enter confirm an action", () => {
    for (const typed of ["", "y", "no", "yess", "ye s"]) {
      const driver = new DashboardDriver({ writable: true })
        .poll()
        .type("2R")
        .type(typed)
        .press("enter");
      expect(driver.asked().filter(({ kind }) => kind === "act")).toEqual([]);
      expect(driver.state.overlay).toBeUndefined();
    }
    const driver = new DashboardDriver({ writable: true })
      .poll()
      .type("2R")
      .type("yex")
      .press("backspace");
    driver.type("s").press("enter");
    const action = { kind: "release", lease: sampleLease(0) };
    expect(driver.asked()).toContainEqual({ kind: "act", server: 0, action });
  });

  test("the action to confirm stays the same when the list changes meanwhile", () => {
    const driver = new DashboardDriver({ writable: true }).poll({ leases: leases(3) }).type("2R");
    driver
      .poll({ leases: leases(3, 1) })
      .type("yes")
      .press("enter");
    const action = { kind: "release", lease: sampleLease(0) };
    expect(driver.asked()).toContainEqual({ kind: "act", server: 0, action });
  });

  test("redrive and purge need a queue with dead letters", () => {
    const driver = new DashboardDriver({ writable: true }).poll().type("3").press("down").type("D");
    expect(driver.state.notice?.text).toBe("default/thumbnails has no dead letters");
    driver.press("up").type("X").type("yes").press("enter");
    const action = {
      kind: "purge",
      namespace: "default",
      queue: "emails",
      count: 2,
      isAtLeast: false,
      diedByUnix: expect.any(Number),
    };
    expect(driver.asked()).toContainEqual({ kind: "act", server: 0, action });
    expect(driver.type("2X").state.notice?.text).toContain("select a dead letter");
  });

  test("nothing is changed on a server that does not respond", () => {
    const driver = new DashboardDriver({ writable: true }).poll().type("2");
    const failure = { code: "transport", detail: "gone" };
    driver.dispatch({ kind: "pollFailed", server: 0, failure, nowMs: sampleNowMs }).type("R");
    expect(driver.state.overlay).toBeUndefined();
    expect(driver.state.notice?.text).toContain("does not respond");
  });

  test("a finished action shows a notice, and success triggers a poll", () => {
    const driver = new DashboardDriver({ writable: true }).dispatch({
      kind: "actionDone",
      text: "released a",
    });
    expect(driver.state.notice).toMatchObject({ text: "released a", tone: "good" });
    expect(driver.asked()).toEqual([{ kind: "refresh" }]);
    const failure = { code: "fencing_mismatch", detail: "too old" };
    driver.dispatch({ kind: "actionFailed", failure });
    expect(driver.state.notice).toMatchObject({ text: "fencing_mismatch: too old", tone: "bad" });
  });
});

describe("time", () => {
  test("a server that goes away keeps its data and its age, and comes back", () => {
    const driver = new DashboardDriver().poll();
    const failure = { code: "transport", detail: "gone" };
    driver.dispatch({ kind: "pollFailed", server: 0, failure, nowMs: sampleNowMs + 7_000 });
    expect(focused(driver.state)).toMatchObject({
      phase: "lost",
      failure,
      polledAtMs: sampleNowMs,
    });
    expect(focused(driver.state).snapshot?.leases).toHaveLength(12);
    driver.poll({}, sampleNowMs + 9_000);
    expect(focused(driver.state)).toMatchObject({ phase: "live", failure: undefined });
  });

  test("a pause holds events back and stops the clock; its end shows them", () => {
    const driver = new DashboardDriver()
      .type("p")
      .dispatch({ kind: "tick", nowMs: sampleNowMs + 5_000 });
    expect(driver.state.nowMs).toBe(sampleNowMs);
    const events = sampleEvents(4);
    driver.dispatch({ kind: "eventsReceived", server: 0, events, tally: new Map() });
    expect(focused(driver.state)).toMatchObject({ events: [], held: events });
    driver.type("p");
    expect(focused(driver.state)).toMatchObject({ events, held: [] });
    expect(driver.asked()).toEqual([{ kind: "refresh" }]);
  });

  test("events are bounded", () => {
    const driver = new DashboardDriver();
    for (let batch = 0; batch < 10; batch += 1) {
      const events = sampleEvents(100, batch * 100);
      driver.dispatch({ kind: "eventsReceived", server: 0, events, tally: new Map() });
    }
    expect(focused(driver.state).events).toHaveLength(500);
    expect(focused(driver.state).events.at(-1)?.id).toBe("999");
  });

  test("a selection on the newest event follows new ones; elsewhere it stays", () => {
    const happened = (count: number, from: number): DashboardEvent => ({
      kind: "eventsReceived",
      server: 0,
      events: sampleEvents(count, from),
      tally: new Map(),
    });
    const driver = new DashboardDriver()
      .type("6")
      .dispatch(happened(5, 0))
      .dispatch(happened(5, 5));
    expect(driver.state.selections.events.index).toBe(0);
    driver.press("down", "down").dispatch(happened(3, 10));
    expect(driver.state.selections.events).toMatchObject({ index: 5, selectedId: "7" });
  });

  test("a notice goes away by itself", () => {
    const driver = new DashboardDriver()
      .type("2y")
      .dispatch({ kind: "tick", nowMs: sampleNowMs + 3_999 });
    expect(driver.state.notice).toBeDefined();
    driver.dispatch({ kind: "tick", nowMs: sampleNowMs + 4_000 });
    expect(driver.state.notice).toBeUndefined();
  });
});

describe("several servers", () => {
  test("Tab cycles through the servers and resets the lists", () => {
    const driver = new DashboardDriver({ labels: ["a", "b", "c"] })
      .poll({ leases: leases(30) })
      .type("2");
    driver.press("pageDown", "tab");
    expect(driver.state.focus).toBe(1);
    expect(driver.state.selections.keys.index).toBe(0);
    expect(driver.press("backTab", "backTab").state.focus).toBe(2);
    expect(driver.press("tab").state.focus).toBe(0);
  });

  test("Enter on a server shows its keys", () => {
    const driver = new DashboardDriver({ labels: ["a", "b"] }).press("down", "enter");
    expect(driver.state).toMatchObject({ focus: 1, screen: "keys" });
  });
});
