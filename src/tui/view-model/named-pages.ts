/** Opens the key or queue that the user names in `:key` or `:queue`. */
import type { KeySubject, Subject } from "../source/dashboard-source.ts";
import { isBrowsing } from "./browsing.ts";
import { joinedViews, viewOf } from "./islands.ts";
import { openPage, selectedLink } from "./pages.ts";
import { nameOf, resolvedSubject, subjectOf, subjectOfEvent } from "./row.ts";
import { focusServer, selectedRow } from "./rows.ts";
import { type DashboardState, focused, type Update } from "./state.ts";

export function rememberCopied(state: DashboardState): DashboardState {
  const server = state.overlay ? state.focus : viewOf(state, selectedRow(state)).focus;
  const subject = selectedSubject(state);
  return { ...state, copied: subject && { server, subject } };
}

/** The subject whose name `y` copies. */
function selectedSubject(state: DashboardState): Subject | undefined {
  const { overlay } = state;
  if (overlay?.kind === "event") return subjectOfEvent(overlay.event);
  if (overlay?.kind === "detail") {
    return isBrowsing(overlay) ? selectedLink(state, overlay) : resolvedSubject(overlay);
  }
  const row = overlay ? undefined : selectedRow(state);
  if (row === undefined || row.kind === "server" || row.kind === "note") return undefined;
  return row.kind === "event" ? subjectOfEvent(row.item) : subjectOf(row);
}

/** Undefined unless `name` is what was last copied. A paste joins runs of white space. */
function openCopied(state: DashboardState, kind: Subject["kind"], name: string) {
  const { server = 0, subject } = state.copied ?? {};
  if (subject?.kind !== kind || nameOf(subject).replace(/\s+/g, " ") !== name) return undefined;
  return openPage(focusServer(state, server), subject);
}

/** Empty: the server's default. */
function chosenNamespace({ namespaces }: DashboardState): string {
  const [chosen = ""] = namespaces.length === 1 ? namespaces : [];
  return chosen;
}

/** Takes `[NAMESPACE:]KEY`. If there is no such key, the colon may be a part of the key. */
export function openKey(state: DashboardState, name: string): Update {
  const whole: KeySubject = { kind: "key", namespace: chosenNamespace(state), key: name };
  const colon = name.indexOf(":");
  const parts = { namespace: name.slice(0, colon), key: name.slice(colon + 1) };
  const subject = colon === -1 ? whole : { ...whole, ...parts, otherwise: whole };
  return openCopied(state, "key", name) ?? openPage(state, subject);
}

/** Takes `[NAMESPACE:]QUEUE`, or `NAMESPACE/QUEUE` as the rows spell it. */
export function openQueue(state: DashboardState, name: string): Update {
  const [, typed, queue = ""] = /^(?:(.*?)[:/])?(.*)$/.exec(name.toLowerCase()) ?? [];
  const rows = [state, ...joinedViews(state)].flatMap((view) =>
    (focused(view).snapshot?.queues ?? [])
      .filter((row) => row.queue === queue && (!typed || row.namespace === typed))
      .map(({ namespace }) => ({ namespace, server: view.focus })),
  );
  const unlisted = { namespace: typed || chosenNamespace(state), server: state.focus };
  const { namespace, server } =
    rows.find((row) => row.namespace === "default") ?? rows[0] ?? unlisted;
  const subject = { kind: "queue", namespace, queue } as const;
  return openCopied(state, "queue", name) ?? openPage(focusServer(state, server), subject);
}
