/** Handles key presses: a question gets them first, then the input line, a page, the screen. */

import { inputCharactersMax } from "../limits.ts";
import type { Action, Subject } from "../source/dashboard-source.ts";
import { clusterBeyondMax } from "../view/cluster.ts";
import { overviewBeyondMax } from "../view/overview.ts";
import { asked, keyOnQuestion } from "./actions.ts";
import { inNamespaces, resumed } from "./looks.ts";
import { keyOnSheet, opened, shownSheet, stepOf, textsOfSheet } from "./pages.ts";
import { subjectOf, textsOfRow } from "./row.ts";
import { moved, rowsOf, selectedRow } from "./rows.ts";
import {
  type DashboardState,
  firstPlace,
  type InputLine,
  type KeyPress,
  listRows,
  noticed,
  refreshed,
  reset,
  type Step,
  screenNames,
  still,
  warned,
} from "./state.ts";

export function changedAfterKey(state: DashboardState, press: KeyPress): Step {
  if (press.name === "interrupt") return runCommand(state, "quit");
  if (press.name !== "character") return afterOneKey(state, press);
  // Fast typing comes as several characters at once; each is a key of its own.
  return [...press.text].map(keyOf).reduce((step, one): Step => {
    // Nobody has read a question that this very burst opened: it may be a paste without brackets.
    const { overlay } = step.state;
    if (overlay?.kind === "confirm" && !isAsked(state, overlay.action)) return step;
    const next = afterOneKey(step.state, one);
    return { state: next.state, effects: [...step.effects, ...next.effects] };
  }, still(state));
}

function isAsked({ overlay }: DashboardState, action: Action): boolean {
  return overlay?.kind === "confirm" && overlay.action === action;
}

/** Pasted text is never keys or an answer: it goes into the input, flattened to one line. */
export function changedAfterPaste(state: DashboardState, pasted: string): Step {
  const text = pasted.replace(/\s+/g, " ").trim();
  if (state.overlay?.kind === "confirm") return still(state);
  if (state.input !== undefined) return afterOneKey(state, { name: "character", text });
  return warned(state, "press / or : first; what is pasted here does nothing");
}

const controls: Readonly<Record<string, KeyPress["name"]>> = {
  "\r": "enter",
  "\n": "enter",
  "\t": "tab",
  "\u007f": "backspace",
  "\b": "backspace",
  "\u001b": "escape",
};

/** Maps a character from a burst of input to its key press. */
function keyOf(text: string): KeyPress {
  const name = controls[text];
  return name === undefined ? { name: "character", text } : { name, text: "" };
}

function afterOneKey(state: DashboardState, press: KeyPress): Step {
  const { overlay, input } = state;
  if (overlay?.kind === "confirm") return keyOnQuestion(state, overlay, press);
  if (input !== undefined) return keyInInput(state, input, press);
  const own = overlay === undefined ? keyOnScreen(state, press) : keyOnSheet(state, overlay, press);
  return own ?? keyAnywhere(state, press.text);
}

function keyInInput(state: DashboardState, input: InputLine, press: KeyPress): Step {
  const done = { ...state, input: undefined };
  switch (press.name) {
    case "character":
      return typed(state, input, (input.text + press.text).slice(0, inputCharactersMax));
    case "backspace":
      if (input.text !== "") return typed(state, input, [...input.text].slice(0, -1).join(""));
      return input.kind === "command" ? still(done) : filtered(done, "");
    case "escape":
      return input.kind === "command" ? still(done) : filtered(done, "");
    case "enter":
      return input.kind === "command" ? runCommand(done, input.text) : still(done);
    default:
      return still(state);
  }
}

/** A filter applies as it is typed, and triggers a new poll. */
function typed(state: DashboardState, input: InputLine, text: string): Step {
  const next = { ...state, input: { ...input, text } };
  return input.kind === "command" ? still(next) : filtered(next, text);
}

/** Keys that are shortcuts for commands. */
const commandKeys: Readonly<Record<string, string>> = {
  q: "quit",
  "?": "help",
  r: "refresh",
  R: "release",
  D: "redrive",
  X: "purge",
  d: "redrive one",
  x: "purge one",
};

/** Keys that mean the same on screens and pages. */
function keyAnywhere(state: DashboardState, key: string): Step {
  const command = commandKeys[key] ?? screenNames[Number(key) - 1];
  if (command !== undefined) return runCommand(state, command);
  if (key === ":") return still({ ...state, input: { kind: "command", text: "" } });
  if (key === "p") return runCommand(state, state.paused ? "resume" : "pause");
  return key === "y" || key === "Y" ? copied(state, key === "y") : still(state);
}

function keyOnScreen(state: DashboardState, press: KeyPress): Step | undefined {
  const by = stepOf(press, listRows(state));
  if (by !== undefined) return scrolled(state, by);
  const key = press.name === "character" ? press.text : press.name;
  const filter = state.filters[state.screen];
  switch (key) {
    case "left":
    case "right": {
      const at = neighbour(screenNames.indexOf(state.screen), screenNames.length, key === "right");
      return still({ ...state, screen: screenNames[at] ?? state.screen });
    }
    case "tab":
    case "backTab":
      return still(focusedOn(state, neighbour(state.focus, state.servers.length, key === "tab")));
    case "enter":
      return entered(state);
    case "escape":
      return filter === "" ? still(state) : filtered(state, "");
    case "/":
      return still({ ...state, input: { kind: "filter", text: filter } });
    case "o":
      return reset({ ...state, order: state.order === "expiry" ? "name" : "expiry" });
    default:
      return undefined;
  }
}

/** Two screens have more lines below their last row, and scroll on. */
function scrolled(state: DashboardState, by: number): Step {
  const { screen } = state;
  if (screen !== "overview" && screen !== "cluster") return moved(state, by);
  const isLast = state.places[screen].index >= rowsOf(state).length - 1;
  const most = !isLast
    ? 0
    : screen === "cluster"
      ? clusterBeyondMax(state)
      : overviewBeyondMax(state);
  const before = Math.min(state.beyond[screen], most);
  const lines = Math.max(0, Math.min(most, before + by));
  const next = { ...state, beyond: { ...state.beyond, [screen]: lines } };
  return lines === before || by === -Infinity ? moved(next, by) : still(next);
}

/** The next or previous index, wrapping around. */
function neighbour(at: number, count: number, isNext: boolean): number {
  return (at + (isNext ? 1 : count - 1)) % count;
}

/** Switches to another server and scrolls all lists to the top. */
export function focusedOn(state: DashboardState, index: number): DashboardState {
  if (index === state.focus) return state;
  const pointed = { selectedId: String(index), index, top: 0 };
  const lists = { keys: firstPlace, queues: firstPlace, transactions: firstPlace };
  const places = { ...lists, events: firstPlace, overview: pointed, cluster: pointed };
  return { ...state, focus: index, places, overlay: undefined };
}

function filtered(state: DashboardState, text: string): Step {
  return reset({ ...state, filters: { ...state.filters, [state.screen]: text } });
}

function entered(state: DashboardState): Step {
  const row = selectedRow(state);
  if (row === undefined) return still(state);
  switch (row.kind) {
    case "server":
      return still({ ...focusedOn(state, row.index), screen: "keys" });
    case "event":
      return shownSheet(state, { kind: "event", event: row.item, top: 0 });
    case "note":
      return shownSheet(state, { kind: "text", text: row.item.text, top: 0 });
    default:
      return opened(state, subjectOf(row));
  }
}

function copied(state: DashboardState, isName: boolean): Step {
  const { overlay } = state;
  const row = selectedRow(state);
  const [name, more] = overlay ? textsOfSheet(state, overlay) : row ? textsOfRow(row) : [];
  const text = isName ? name : more;
  return text ? { state, effects: [{ kind: "copy", text }] } : warned(state, "nothing to copy");
}

type Command = (state: DashboardState, words: readonly string[]) => Step;

const showScreens: Readonly<Record<string, Command>> = Object.fromEntries(
  screenNames.map((screen) => [screen, (state) => still({ ...state, screen, overlay: undefined })]),
);

const commands: Readonly<Record<string, Command>> = {
  ...showScreens,
  quit: (state) => ({ state, effects: [{ kind: "quit" }] }),
  help: (state) => shownSheet(state, { kind: "help", top: 0 }),
  refresh: (state) => refreshed(noticed(state, "refreshing", "plain")),
  pause: (state) => still({ ...state, paused: true }),
  resume: (state) => refreshed(resumed(state)),
  filter: (state, words) => filtered(state, words.join(" ")),
  ns: (state, words) => reset(inNamespaces(state, words)),
  order: (state, [word]) => {
    if (word === "name" || word === "expiry") return reset({ ...state, order: word });
    return warned(state, "order is name or expiry");
  },
  server: (state, [word = ""]) => {
    const index = Number(word) - 1;
    if (state.servers[index] !== undefined) return still(focusedOn(state, index));
    return warned(state, `there are ${state.servers.length} servers; say :server 1`);
  },
  key: (state, [name = ""]) => {
    if (name === "") return warned(state, "say which: :key orders");
    return opened(state, keyNamed(state, name));
  },
  release: (state) => asked(state, "release"),
  redrive: (state, [word]) => asked(state, "redrive", word === "one"),
  purge: (state, [word]) => asked(state, "purge", word === "one"),
};

/** Parses `namespace:key`. The namespace is optional when at most one is selected. */
function keyNamed({ namespaces }: DashboardState, name: string): Subject {
  const colon = name.indexOf(":");
  const [chosen = ""] = namespaces.length === 1 ? namespaces : [];
  const namespace = colon === -1 ? chosen : name.slice(0, colon);
  return { kind: "key", namespace, key: name.slice(colon + 1) };
}

/** Runs a command line; any unambiguous prefix of a command name is accepted. */
function runCommand(state: DashboardState, text: string): Step {
  const [word = "", ...words] = text.trim().split(/\s+/);
  if (word === "") return still(state);
  if (word === "q" || word === "q!") return runCommand(state, "quit");
  const names = Object.keys(commands);
  const fitting = names.includes(word) ? [word] : names.filter((name) => name.startsWith(word));
  const [only] = fitting;
  const command = only === undefined ? undefined : commands[only];
  if (fitting.length === 1 && command !== undefined) return command(state, words);
  const hint = fitting.length === 0 ? "see ?" : `one of ${fitting.join(", ")}`;
  return warned(state, `unknown command "${word}": ${hint}`);
}
