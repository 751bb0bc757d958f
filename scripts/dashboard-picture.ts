/**
 * Writes docs/guides/dashboard.svg (`npm run docs`): sample data, drawn by the real dashboard code.
 */
import { writeFileSync } from "node:fs";
import path from "node:path";
import manifest from "../package.json" with { type: "json" };
import type { StatusResult } from "../src/api/lockd.ts";
import type { OverviewLease } from "../src/api/observation.ts";
import { cellWidth } from "../src/cli/output/cells.ts";
import type { Snapshot } from "../src/tui/source/dashboard-source.ts";
import { type Line, type Tone, unicodeGlyphs } from "../src/tui/view/line.ts";
import { screenLines } from "../src/tui/view/screen.ts";
import { pollRequest, requestKeyOf } from "../src/tui/view-model/polls.ts";
import { reduce } from "../src/tui/view-model/reduce.ts";
import { type DashboardEvent, initialState } from "../src/tui/view-model/state.ts";

export const dashboardSvgFile = path.join(import.meta.dirname, "../docs/guides/dashboard.svg");

/** Noon wherever this runs: the dashboard shows local time. */
const nowMs = new Date(2026, 11, 1, 12).getTime();

const label = "http://locks:9341";
const settings = { writable: false, refreshMs: 2_000 };

function lease(key: string, owner: string, more: Partial<OverviewLease>): OverviewLease {
  const ids = { leaseId: `dc2n19irpqc3go${key.length}`, txnId: `dc2n19irpqc3gp${key.length}` };
  const common = { namespace: "default", version: 0, staged: false, waiters: 0, ttlMs: 60_000 };
  const since = {
    acquiredAtUnix: nowMs / 1000 - 95,
    expiresAtUnix: nowMs / 1000 + 30,
    fencingToken: 1,
    remainingMs: 30_000,
  };
  return { ...common, ...since, ...ids, key, owner, ...more };
}

const leases = [
  lease("backup/nightly", "cron@db-1", { fencingToken: 412, remainingMs: 21_000, waiters: 1 }),
  lease("orders/1042", "billing-2", {
    fencingToken: 7,
    remainingMs: 44_000,
    version: 6,
    staged: true,
  }),
  lease("deploy/production", "ci-runner-9", { fencingToken: 88, remainingMs: 53_000, waiters: 2 }),
];

function awaited(key: string, waits: Readonly<Record<string, number>>): StatusResult[] {
  const waiting = Object.entries(waits).map(([owner, seconds]) => {
    return { owner, sinceUnixMs: nowMs - seconds * 1000 };
  });
  const state = { held: true, stateEtag: undefined, updatedAtUnix: undefined, metadata: {} };
  return leases.filter((one) => one.key === key).map((one) => ({ ...one, ...state, waiting }));
}

function letter(seconds: number, lastError: string) {
  return {
    namespace: "default",
    queue: "emails",
    messageId: String(seconds),
    lastError,
    attempts: 5,
    failureAttempts: 5,
    maxAttempts: 5,
    attributes: {},
    correlationId: "",
    enqueuedAtUnix: 0,
    diedAtUnix: nowMs / 1000 - seconds,
    payloadContentType: "",
    payloadBytes: 0,
  };
}

function queue(name: string, counts: readonly [number, number, number, number], age: number) {
  const [ready, delayed, inFlight, dead] = counts;
  const address = { namespace: "default", queue: name };
  const work = { workers: inFlight, runningSeconds: inFlight };
  const messages = { ready, delayed, retrying: 0, inFlight, dead };
  return { ...address, ...messages, oldestAgeSeconds: age, ...work };
}

const snapshot: Snapshot = {
  version: manifest.version,
  mode: "server",
  store: "disk:///lockd",
  uptimeMs: 273_600_000,
  draining: false,
  nowUnixMs: nowMs,
  counts: { keysHeld: 3, keysMatching: 3, staged: 1, liveLeases: 11, waiters: 3 },
  complete: true,
  leases,
  cursor: undefined,
  awaited: [
    ...awaited("deploy/production", { "ci-runner-4": 81, "anna@laptop": 12 }),
    ...awaited("backup/nightly", { "cron@db-2": 34 }),
  ],
  letters: [
    letter(1_260, "552 the mailbox of bo is full"),
    letter(185, "no such template: welcome-2"),
  ],
  queues: [queue("emails", [1_204, 3, 8, 2], 95), queue("thumbnails", [38, 0, 4, 0], 6)],
  moreQueues: false,
  transactions: [],
  moreTransactions: false,
  tc: { mode: "local" },
  qrfState: "disengaged",
  trouble: [],
};

/** The first screen after a minute of work. */
function liveFrame(): readonly Line[] {
  const size = { columns: 100, rows: 30 };
  const state = initialState({ ...settings, labels: [label], size, nowMs: nowMs - 60_000 });
  const requestKey = requestKeyOf(pollRequest(state, 0));
  const events = Array.from({ length: 31 }, (_, at): readonly DashboardEvent[] => {
    const tally = new Map([
      ["default/emails", { in: 64 + at, out: 60 + Math.round(50 * Math.sin(at / 5)) }],
      ["default/thumbnails", { in: 2 + (at % 8), out: 2 + (at % 7) }],
    ]);
    return [
      { kind: "eventsReceived", server: 0, events: [], tally },
      { kind: "polled", server: 0, snapshot, requestKey, nowMs: nowMs - 60_000 + at * 2_000 },
    ];
  }).flat();
  const following: DashboardEvent = { kind: "following", server: 0, following: "yes" };
  const last = [following, ...events].reduce((before, event) => reduce(before, event).state, state);
  return screenLines({ state: last, glyphs: unicodeGlyphs });
}

const cell = { width: 8.4, height: 19 };
const margin = 14;

const colours: Readonly<Record<Tone, string>> = {
  plain: "#d4d4d4",
  faint: "#7d8590",
  strong: "#ffffff",
  accent: "#56d4dd",
  good: "#6cb6ff",
  caution: "#f0883e",
  bad: "#f778ba",
};

/** The frame in dark terminal colours. `textLength` aligns each span to its cells in any font. */
export function dashboardSvg(): string {
  const lines = liveFrame();
  const width = 100 * cell.width + 2 * margin;
  const height = lines.length * cell.height + 2 * margin;
  const texts = lines.flatMap(({ spans }, row) => {
    let column = 0;
    return spans.flatMap(({ text, tone }) => {
      const [, space = "", shown = ""] = /^( *)(.*?) *$/.exec(text) ?? [];
      const x = margin + (column + space.length) * cell.width;
      column += cellWidth(text);
      if (shown === "") return [];
      const y = margin + (row + 0.75) * cell.height;
      const length = (cellWidth(shown) * cell.width).toFixed(1);
      const place = `x="${x.toFixed(1)}" y="${y.toFixed(1)}" textLength="${length}"`;
      const escaped = shown.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
      return [`<text ${place} fill="${colours[tone]}">${escaped}</text>`];
    });
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" ` +
      `font-family="ui-monospace, Menlo, Consolas, monospace" font-size="14" xml:space="preserve">`,
    "<title>The dashboard of lockd: what is stuck, then leases and queues</title>",
    `<rect width="${width}" height="${height}" rx="8" fill="#0d1117"/>`,
    ...texts,
    "</svg>\n",
  ].join("\n");
}

if (process.argv[1] === import.meta.filename) writeFileSync(dashboardSvgFile, dashboardSvg());
