/** Prints one plain frame or one JSON document, for scripts and non-interactive output. */
import type { Overview } from "../api/observation.ts";
import { writeFields } from "../api/operations/fields.ts";
import { observationCalls } from "../api/operations/observation.ts";
import { deadLetter } from "../api/operations/queues.ts";
import { clean } from "../cli/output/cells.ts";
import { jsonText } from "../cli/output/output.ts";
import type { DashboardSource } from "./source/dashboard-source.ts";
import { islandLines, ownerLines } from "./view/cluster.ts";
import {
  asciiGlyphs,
  emptyLine,
  type Line,
  line,
  lineText,
  type RenderContext,
  unicodeGlyphs,
} from "./view/line.ts";
import { listBody, listErrorOf, noticeLines, serverTable } from "./view/lists.ts";
import { stuckLines } from "./view/overview.ts";
import { headLines } from "./view/screen.ts";
import { focusServer } from "./view-model/keys.ts";
import { reduce } from "./view-model/reduce.ts";
import { rowsOf } from "./view-model/rows.ts";
import {
  type DashboardState,
  focused,
  type InitialState,
  initialState,
  type ScreenName,
} from "./view-model/state.ts";
import { poll, pollFailure } from "./watching.ts";

export interface OnceOptions {
  readonly sources: readonly {
    readonly label: string;
    readonly source: Pick<DashboardSource, "poll" | "owners">;
  }[];
  readonly options: Omit<InitialState, "labels" | "size" | "nowMs">;
  readonly output: "text" | "json";
  readonly columns: number;
  readonly hasUnicode: boolean;
}

/** Polls once and renders the result. @throws the first server's error, if none answered */
export async function renderOnce(once: OnceOptions): Promise<string> {
  const { sources, options } = once;
  const labels = sources.map(({ label }) => label);
  const size = { columns: once.columns, rows: Number.MAX_SAFE_INTEGER };
  const initial = initialState({ ...options, labels, size, nowMs: Date.now() });
  const results = await Promise.allSettled(
    sources.map(({ source }, server) => poll(initial, source, server)),
  );
  const [first] = results;
  if (first?.status === "rejected" && results.every(({ status }) => status === "rejected")) {
    throw first.reason;
  }
  const polled = results.reduce((before, snapshot, server) => {
    const event =
      snapshot.status === "fulfilled" ? snapshot.value : pollFailure(server, snapshot.reason);
    return reduce(before, event).state;
  }, initial);
  if (once.output === "json") return jsonText(overviewJson(polled));
  const { signal } = new AbortController();
  const withOwners = polled.servers.map(async (server, at) => {
    const source = server.phase === "lost" ? undefined : sources[at]?.source;
    return { ...server, owners: await source?.owners?.(server.phase === "live", signal) };
  });
  const state = { ...polled, servers: await Promise.all(withOwners) };
  const glyphs = once.hasUnicode ? unicodeGlyphs : asciiGlyphs;
  return `${onceLines({ state, glyphs }).map(lineText).join("\n")}\n`;
}

/** The shape of `/v1/x/overview` plus the oldest dead letters, one for each server. */
function overviewJson({ servers }: DashboardState): unknown {
  const all = servers.map(({ label, snapshot, failure }) =>
    snapshot === undefined
      ? { server: label, error: failure?.code, detail: failure?.detail }
      : {
          server: label,
          ...writeFields(observationCalls.overview.response, snapshot as Overview),
          dead_letters: snapshot.letters?.map((letter) => ({
            namespace: letter.namespace,
            queue: letter.queue,
            ...writeFields(deadLetter, letter),
          })),
        },
  );
  return all.length === 1 ? all[0] : { servers: all };
}

const parts = [
  ["keys", "LEASES"],
  ["queues", "QUEUES"],
  ["transactions", "TRANSACTIONS"],
] as const;

/** All lists at their full length, one server after the other. */
function onceLines({ state, glyphs }: RenderContext): readonly Line[] {
  const servers = serverTable({ state: forScreen(state, "cluster"), glyphs });
  const owners = ownerLines({ state, glyphs });
  const isShared = state.servers.length > 1 || focused(state).owners !== undefined;
  const above = isShared && owners.length > 0 ? [...servers, emptyLine, ...owners] : servers;
  if (state.servers.length === 1) return [...above, ...partsOf({ state, glyphs })];
  return [
    ...above,
    ...state.servers.flatMap((server, index) => {
      const shown = focusServer(state, index);
      const [, strip = emptyLine] = headLines({
        state: { ...shown, servers: [server], focus: 0 },
        glyphs,
      });
      const { failure } = server;
      const failed =
        failure === undefined ? [] : [line(clean(` ${failure.code}: ${failure.detail}`))];
      return [emptyLine, strip, ...failed, ...partsOf({ state: shown, glyphs })];
    }),
  ];
}

function partsOf({ state, glyphs }: RenderContext): readonly Line[] {
  const mode = focused(state).snapshot?.tc.mode;
  const islands = islandLines({ state, glyphs });
  const lists = parts.flatMap(([screen, title]) => {
    const shown = forScreen(state, screen);
    const [head = emptyLine, ...rows] = listBody({ state: shown, glyphs }, screen);
    const about = screen === "transactions" && mode === "local" ? `${title} (local mode)` : title;
    // For an empty list, show only the line that explains why, without column headings.
    if (rowsOf(shown).length === 0) {
      return [emptyLine, line(about, " ", ...(rows[0]?.spans ?? [])), ...rows.slice(1)];
    }
    const listError = listErrorOf(shown);
    return [
      emptyLine,
      line(about),
      head,
      ...rows,
      ...(listError ? noticeLines(shown, listError) : []),
    ];
  });
  const stuck = stuckLines({ state, glyphs });
  return [
    ...(stuck.length === 0 ? [] : [emptyLine, ...stuck]),
    ...lists,
    ...(islands.length === 0 ? [] : [emptyLine, line("CLUSTER"), ...islands]),
  ];
}

/** The state for printing `screen`, with no row selected. */
function forScreen(state: DashboardState, screen: ScreenName): DashboardState {
  const selection = { selectedId: undefined, index: -1, top: 0 };
  return { ...state, screen, selections: { ...state.selections, [screen]: selection } };
}
