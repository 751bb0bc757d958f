/**
 * The same screens as sentences, for screen readers: no columns, no drawings, one thing a line, and
 * nothing that changes every second.
 */

import { islandName, islandsSummary, islandTroubles } from "../../api/island-health.ts";
import { clean } from "../../cli/output/cells.ts";
import { confirmation, consequences, sheetOf } from "../view-model/overlays.ts";
import { type Row, rowsOf } from "../view-model/rows.ts";
import {
  type DashboardState,
  focused,
  listRows,
  type Overlay,
  type ServerState,
} from "../view-model/state.ts";
import { clockText, grouped } from "./numbers.ts";

export function spokenLines(state: DashboardState): readonly string[] {
  const said = state.notice === undefined ? [] : [`Notice: ${clean(state.notice.text)}.`];
  const { input, overlay } = state;
  if (overlay !== undefined) return [...spokenOverlay(state, overlay), ...said];
  const typing =
    input === undefined ? [] : [`Typing ${input.kind}: ${clean(input.text) || "nothing yet"}.`];
  return [
    `Screen ${state.screen}. ${state.paused ? "Paused. " : ""}Press question mark for help.`,
    ...state.servers.map((server, at) => serverSentence(server, at === state.focus)),
    ...spokenRows(state),
    ...typing,
    ...said,
  ];
}

const selectedSign = "Selected: ";

/** The sentences to read after a change. A row that was only deselected is not read again. */
export function newSentences(before: readonly string[], now: readonly string[]): readonly string[] {
  const heard = new Set(before);
  for (const sentence of before) {
    if (sentence.startsWith(selectedSign)) heard.add(sentence.slice(selectedSign.length));
  }
  return now.filter((sentence) => !heard.has(sentence));
}

function serverSentence(server: ServerState, isShown: boolean): string {
  const name = `Server ${clean(server.label)}${isShown ? "" : ", not shown"}`;
  if (server.phase === "connecting") return `${name}: connecting.`;
  if (server.phase === "passive") return `${name}: passive.`;
  if (server.phase === "lost") {
    const since = server.lookAtMs === undefined ? "" : ` since ${clockText(server.lookAtMs)}`;
    return `${name}: not reachable${since}: ${clean(server.failure?.detail ?? "")}.`;
  }
  const counts = server.look?.counts;
  const draining = server.look?.draining === true ? " draining," : "";
  if (counts === undefined) return `${name}:${draining} live.`;
  return `${name}:${draining} live, ${grouped(counts.keysHeld)} keys held.`;
}

function spokenRows(state: DashboardState): readonly string[] {
  if (state.screen === "overview") return [];
  if (state.screen === "cluster") return islandSentences(focused(state)).map(clean);
  const rows = rowsOf(state);
  const { index, top } = state.places[state.screen];
  if (rows.length === 0) return ["The list is empty."];
  const shown = rows.slice(top, top + listRows(state));
  return [
    `Row ${grouped(index + 1)} of ${grouped(rows.length)}.`,
    ...shown.map((row, at) => `${top + at === index ? selectedSign : ""}${rowSentence(row)}`),
  ];
}

function islandSentences({ look }: ServerState): readonly string[] {
  const status = look?.islands;
  if (status === undefined) return [];
  return [
    `${islandsSummary(status)}.`,
    ...status.islands.map((one) => `${islandName(one)}: ${one.role}, ${one.inDoubt} in doubt.`),
    ...status.witnesses.map(({ store, role }) => `Witness ${store}: ${role}.`),
    ...islandTroubles(status).map(({ text, fix }) => `Problem: ${text}. Fix: ${fix}.`),
  ];
}

function rowSentence(row: Row): string {
  switch (row.kind) {
    case "server":
      return clean(row.item.label);
    case "lease": {
      const { namespace, key, owner, fencingToken, waiters = 0 } = row.item;
      const held = `held by ${owner}, token ${fencingToken}`;
      return clean(`Key ${namespace}/${key}, ${held}, ${waiters} waiting.`);
    }
    case "queue": {
      const { namespace, queue, ready, delayed, inFlight, dead } = row.item;
      const counts = `${ready} ready, ${delayed} delayed, ${inFlight} in flight, ${dead} dead`;
      return clean(`Queue ${namespace}/${queue}: ${counts}.`);
    }
    case "transaction": {
      const { txnId, state, participants, inDoubt } = row.item;
      const count = `${participants.length} participants`;
      return `Transaction ${txnId}: ${state}, ${count}${inDoubt ? ", in doubt" : ""}.`;
    }
    case "event": {
      const { kind, namespace = "", key, queue, atUnixMs } = row.item;
      const where = `${namespace}/${key ?? queue ?? ""}`;
      return clean(`${clockText(atUnixMs)} ${kind.replaceAll("_", " ")} ${where}.`);
    }
  }
}

function spokenOverlay(state: DashboardState, overlay: Overlay): readonly string[] {
  if (overlay.kind === "confirm") {
    return [
      ...consequences(overlay.action).map(clean),
      `Type ${confirmation} and Enter to do it, Escape to call it off.`,
      `Typed: ${clean(overlay.typed) || "nothing yet"}.`,
    ];
  }
  const { title, lines } = sheetOf(state, overlay, Number.MAX_SAFE_INTEGER);
  const shown = lines.slice(overlay.top, overlay.top + listRows(state));
  return [
    `${title}.`,
    ...shown.map(({ label, text }) =>
      label === undefined ? text : `${clean(label.trim())}: ${text}`,
    ),
  ];
}
