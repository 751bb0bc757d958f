/** The components draw the frame unchanged and dispatch key presses. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { cleanup, render } from "ink-testing-library";
import { Profiler } from "react";
import { afterEach, expect, test } from "vitest";
import { DashboardScreen, KeyListener, ScreenReaderView } from "../../src/tui/components.tsx";
import { Dashboard } from "../../src/tui/dashboard.ts";
import { lineText, unicodeGlyphs } from "../../src/tui/view/line.ts";
import { pollRequest, requestKeyOf } from "../../src/tui/view-model/polls.ts";
import {
  type DashboardEvent,
  type Effect,
  initialState,
  screenNames,
} from "../../src/tui/view-model/state.ts";
import { until } from "../support/until.ts";
import { screenLines } from "./support/drawing.ts";
import { sampleNowMs, sampleSnapshot } from "./support/sample-data.ts";

afterEach(() => cleanup());

function dashboard(effects: Effect[] = []): Dashboard {
  const size = { columns: 100, rows: 23 };
  const options = { labels: ["http://one:9341"], writable: false, refreshMs: 2_000, size };
  const initial = initialState({ ...options, nowMs: sampleNowMs });
  const made = new Dashboard(initial, (effect) => effects.push(effect));
  const requestKey = requestKeyOf(pollRequest(made.state, 0));
  made.dispatch({
    kind: "polled",
    server: 0,
    snapshot: sampleSnapshot(),
    requestKey,
    nowMs: sampleNowMs,
  });
  return made;
}

function shown(made: Dashboard) {
  return render(
    <KeyListener dispatch={made.dispatch}>
      <DashboardScreen dashboard={made} glyphs={unicodeGlyphs} hasColour={false} />
    </KeyListener>,
  );
}

const escapes = /\u001b\[[0-9;]*m/g;

function plain(frame: string | undefined): string {
  const lines = (frame ?? "").replaceAll(escapes, "").split("\n");
  return lines.map((line) => line.trimEnd()).join("\n");
}

test.each(screenNames)("%s is drawn line for line", async (screen) => {
  const made = dashboard();
  const { lastFrame, stdin } = shown(made);
  stdin.write(String(screenNames.indexOf(screen) + 1));
  const expected = () =>
    screenLines({ state: made.state, glyphs: unicodeGlyphs }).map(lineText).join("\n").trimEnd();
  await until(() => made.state.screen === screen && plain(lastFrame()).trimEnd() === expected());
});

test("a change of the state that changes no line renders nothing", async () => {
  const made = dashboard();
  let renders = 0;
  const { lastFrame } = render(
    <Profiler id="screen" onRender={() => (renders += 1)}>
      <DashboardScreen dashboard={made} glyphs={unicodeGlyphs} hasColour={false} />
    </Profiler>,
  );
  const before = renders;
  made.dispatch({ kind: "following", server: 0, following: "yes" });
  made.show();
  await nextTurn();
  made.dispatch({ kind: "copied", text: "orders" });
  await until(() => lastFrame()?.includes("copied orders"));
  expect(renders - before).toBe(1);
});

/** Renders a key listener to type into, and collects its events. */
async function listening() {
  const events: DashboardEvent[] = [];
  const { stdin } = render(<KeyListener dispatch={(event) => events.push(event)} />);
  await until(() => stdin.listenerCount("readable") > 0);
  return { stdin, events };
}

test.each([
  ["\u001b[A", "up"],
  ["\u001b[B", "down"],
  ["\u001b[C", "right"],
  ["\u001b[D", "left"],
  ["\u001b[5~", "pageUp"],
  ["\u001b[6~", "pageDown"],
  ["\u001b[H", "home"],
  ["\u001b[F", "end"],
  ...["OH", "[1~", "[7~", "[1;5H", "[214z"].map((rest) => [`\u001b${rest}`, "home"]),
  ...["OF", "[4~", "[8~", "[1;5F", "Ow", "[Y", "[220z"].map((rest) => [`\u001b${rest}`, "end"]),
  ...["[[5~", "[I", "[V", "[216z"].map((rest) => [`\u001b${rest}`, "pageUp"]),
  ...["[[6~", "[G", "[U", "[222z"].map((rest) => [`\u001b${rest}`, "pageDown"]),
  ["\r", "enter"],
  ["\t", "tab"],
  ["\u001b[Z", "backTab"],
  ["\u007f", "backspace"],
  ["\u0003", "interrupt"],
  ["\u0006", "pageDown"],
  ["\u0002", "pageUp"],
  ["\u001b", "escape"],
])("%j is %s", async (sent = "", name) => {
  const { stdin, events } = await listening();
  stdin.write(sent);
  await until(() => events.length > 0);
  expect(events).toEqual([{ kind: "key", press: { name, text: "" } }]);
});

test("Escape and a letter close behind it are two keys", async () => {
  const { stdin, events } = await listening();
  stdin.write("\u001b2");
  await until(() => events.length === 2);
  expect(events).toEqual([
    { kind: "key", press: { name: "escape", text: "" } },
    { kind: "key", press: { name: "character", text: "2" } },
  ]);
});

test("pasted text comes as a whole, and none of it as keys", async () => {
  const { stdin, events } = await listening();
  stdin.write("\u001b[200~orders\rqueue\r\u001b[201~");
  await until(() => events.length > 0);
  expect(events).toEqual([{ kind: "pasted", text: "orders\rqueue\r" }]);
});

test("screen-reader mode writes only new sentences", async () => {
  const made = dashboard();
  const { frames } = render(<ScreenReaderView dashboard={made} />);
  const press = (text: string): void =>
    made.dispatch({ kind: "key", press: { name: "character", text } });
  press("3");
  await until(() => frames.some((frame) => frame.includes("Row 1 of 4.")));
  const before = frames.length;
  press("j");
  await until(() => frames.length > before);
  const said = frames.slice(before).join("").trim().split("\n");
  expect(said).toEqual(["Row 2 of 4.", expect.stringMatching(/^Selected: Queue default\/thumb/)]);
});
