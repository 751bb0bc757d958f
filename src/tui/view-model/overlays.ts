/** Overlays on top of a screen: help, detail views and confirmation prompts. */
import { wrapped } from "../../cli/output/cells.ts";
import { inputCharactersMax } from "../limits.ts";
import type { Action, Detail, Subject } from "../source/dashboard-source.ts";
import type { Row } from "./rows.ts";
import {
  bodyRows,
  type DashboardState,
  type KeyPress,
  noticed,
  type Overlay,
  type Step,
  still,
} from "./state.ts";

export interface Sheet {
  readonly title: string;
  readonly lines: readonly SheetLine[];
}

interface SheetLine {
  readonly label?: string;
  readonly text: string;
  readonly tone?: "accent" | "bad" | "faint";
}

/** A read-only, scrollable overlay. */
export type SheetOverlay = Exclude<Overlay, { readonly kind: "confirm" }>;

/** The content of an overlay. Long lines are wrapped, never truncated. */
export function sheetOf(
  state: DashboardState,
  overlay: SheetOverlay,
  width = state.size.columns - 4,
): Sheet {
  if (overlay.kind === "help") {
    return { title: "keys and commands", lines: labelled(helpRows(state), width) };
  }
  const { subject, detail, failure } = overlay;
  const texts = (lines: readonly string[], look: Pick<SheetLine, "tone"> = {}) =>
    lines.flatMap((line) => wrapped(line, width).map((text): SheetLine => ({ text, ...look })));
  if (subject.kind === "event") {
    const lines = texts(JSON.stringify(subject.event, undefined, 2).split("\n"));
    return { title: subject.event.kind.replaceAll("_", " "), lines };
  }
  const title = titleOf(subject);
  if (failure !== undefined) {
    return { title, lines: texts([`${failure.code}: ${failure.detail}`], { tone: "bad" }) };
  }
  if (detail === undefined) return { title, lines: texts(["loading ..."], { tone: "faint" }) };
  const lines = [
    ...labelled(detail.facts, width),
    { text: "" },
    ...texts([detail.heading], { tone: "accent" }),
    ...texts(detail.lines),
  ];
  return { title, lines };
}

function labelled(rows: Detail["facts"], width: number): readonly SheetLine[] {
  const labelWidth = Math.max(0, ...rows.map(([label]) => label.length));
  return rows.flatMap(([label, text]) =>
    wrapped(text, Math.max(10, width - labelWidth - 2)).map((piece, at) => ({
      label: (at === 0 ? label : "").padEnd(labelWidth),
      text: piece,
    })),
  );
}

function titleOf(subject: Subject): string {
  switch (subject.kind) {
    case "key":
      return `key ${subject.namespace === "" ? "" : `${subject.namespace}/`}${subject.key}`;
    case "queue":
      return `queue ${subject.namespace}/${subject.queue}`;
    case "transaction":
      return `transaction ${subject.txnId}`;
  }
}

export function keyOnOverlay(state: DashboardState, overlay: Overlay, press: KeyPress): Step {
  if (overlay.kind === "confirm") return keyOnQuestion(state, overlay, press);
  if (press.name === "escape" || press.text === "q") return closed(state);
  const closesHelp = press.name === "enter" || press.text === "?";
  if (closesHelp && overlay.kind === "help") return closed(state);
  if (press.text === "y" && overlay.kind === "detail") {
    const { lines = [] } = overlay.detail ?? {};
    if (lines.length === 0) return still(state);
    return { state, effects: [{ kind: "copy", text: lines.join("\n") }] };
  }
  const by = stepOf(press, bodyRows(state) - 2);
  if (by === undefined) return still(state);
  const last = Math.max(0, sheetOf(state, overlay).lines.length - bodyRows(state) + 2);
  const top = Math.max(0, Math.min(last, overlay.top + by));
  return still({ ...state, overlay: { ...overlay, top } });
}

function closed(state: DashboardState): Step {
  return still({ ...state, overlay: undefined });
}

/** Rows that a key moves by (infinite: to the start or end); undefined for other keys. */
export function stepOf({ name, text }: KeyPress, page: number): number | undefined {
  if (name === "down" || text === "j") return 1;
  if (name === "up" || text === "k") return -1;
  if (name === "pageDown" || text === " ") return page;
  if (name === "pageUp" || text === "b") return -page;
  if (name === "home" || text === "g") return Number.NEGATIVE_INFINITY;
  if (name === "end" || text === "G") return Number.POSITIVE_INFINITY;
  return undefined;
}

/** Confirming takes the whole word and Enter, so a stray key cannot trigger an action. */
function keyOnQuestion(
  state: DashboardState,
  overlay: Overlay & { kind: "confirm" },
  press: KeyPress,
): Step {
  const { action, typed } = overlay;
  const withTyped = (text: string) => still({ ...state, overlay: { ...overlay, typed: text } });
  if (press.name === "backspace") return withTyped(typed.slice(0, -1));
  if (press.name === "character") {
    return withTyped((typed + press.text).slice(0, inputCharactersMax));
  }
  if (press.name !== "enter" && press.name !== "escape") return still(state);
  if (press.name === "escape" || typed.trim().toLowerCase() !== confirmation) {
    return closed(noticed(state, `${action.kind} called off`, "plain"));
  }
  return {
    state: { ...noticed(state, `${action.kind} under way`, "plain"), overlay: undefined },
    effects: [{ kind: "act", server: state.focus, action }],
  };
}

export const confirmation = "yes";

/** The action on a row, or why there is none. */
export function actionOn(row: Row | undefined, name: Action["kind"]): Action | string {
  if (name === "release") {
    if (row?.kind !== "lease") return "release works on the keys screen, on a key that is held";
    if (row.item.txnId !== "") return { kind: "release", lease: row.item };
    return "this server does not report the transaction id that a release needs";
  }
  if (row?.kind !== "queue") return `${name} works on the queues screen, on a queue`;
  const { namespace, queue, dead } = row.item;
  if (dead === 0) return `${namespace}/${queue} has no dead letters`;
  return { kind: name, namespace, queue };
}

export function consequences(action: Action): readonly string[] {
  switch (action.kind) {
    case "release": {
      const { namespace, key, owner, fencingToken } = action.lease;
      return [
        `Take the lease of ${namespace}/${key} away from ${owner} (token ${fencingToken})?`,
        "What it staged is thrown away. The holder learns of it at its next call.",
      ];
    }
    case "redrive":
      return [
        `Put all dead letters of ${action.namespace}/${action.queue} back into the queue?`,
        "They are delivered again with fresh counters.",
      ];
    case "purge":
      return [
        `Delete all dead letters of ${action.namespace}/${action.queue} for good?`,
        "Their payloads cannot be recovered.",
      ];
  }
}

const always: Detail["facts"] = [
  ["1 - 6, left, right", "overview, keys, queues, transactions, cluster, events"],
  ["up, down, k, j", "move; page up and down, home and end, g and G too"],
  ["Tab, Shift-Tab", "next and previous server"],
  ["Enter", "more about the row: state, dead letters, the transaction's story"],
  ["/", "filter the list while typing; Enter keeps, Esc clears"],
  ["o", "order keys by the end of their lease, or by name"],
  ["y", "copy the row's id: lease, queue, transaction, message"],
  ["p", "pause; again to resume"],
  ["r", "refresh now"],
  [":", "a command"],
  ["Ctrl-L, Ctrl-Z", "redraw; back to the shell until fg"],
  ["q, Ctrl-C", "quit"],
  ["", ""],
  [":key [NS:]NAME", "any key, held or not, with its state"],
  [":filter TEXT", "as /"],
  [":ns NAME ...", "only these namespaces; without a name all"],
  [":server N", "the Nth server"],
  [":order name|expiry", "as o"],
  [":keys, :queues, ...", "a screen by its name; the beginning is enough"],
  ["", ""],
];

const writing: Detail["facts"] = [
  ["R, :release", "take a lease away and throw away what it staged"],
  ["D, :redrive", "put a queue's dead letters back"],
  ["X, :purge", "delete a queue's dead letters"],
];

const readOnly: Detail["facts"] = [
  ["read-only", "start with --write to release, redrive and purge"],
];

export function helpRows({ writable }: DashboardState): Detail["facts"] {
  return [...always, ...(writable ? writing : readOnly)];
}
