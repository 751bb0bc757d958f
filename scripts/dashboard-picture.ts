/**
 * Writes docs/guides/dashboard.svg (`npm run docs`): sample data, drawn by the real dashboard code.
 */

import { writeFileSync } from "node:fs";
import path from "node:path";
import manifest from "../package.json" with { type: "json" };
import type { IslandsStatus } from "../src/api/islands.ts";
import type { OverviewLease } from "../src/api/observation.ts";
import { cellWidth } from "../src/cli/output/cells.ts";
import type { Snapshot } from "../src/tui/source/dashboard-source.ts";
import { type Line, type Tone, unicodeGlyphs } from "../src/tui/view/line.ts";
import { screenLines } from "../src/tui/view/screen.ts";
import { pollRequest, requestKeyOf } from "../src/tui/view-model/polls.ts";
import type { QueueTally } from "../src/tui/view-model/queue-history.ts";
import { reduce } from "../src/tui/view-model/reduce.ts";
import { type DashboardEvent, initialState } from "../src/tui/view-model/state.ts";

export const dashboardSvgFile = path.join(import.meta.dirname, "../docs/guides/dashboard.svg");

/** Noon wherever this runs: the dashboard shows local time. */
const nowMs = new Date(2026, 11, 1, 12).getTime();

const names = ["eu", "us", "ap"];
const urlOf = (name: string): string => `https://${name}:9341`;
const txnId = "dc2n19irpqc3go6bsp70";
const settings = { showsIslands: true, writable: false, refreshMs: 2_000 };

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
  lease("backup/nightly", "cron@db-1", { fencingToken: 412, remainingMs: 21_000 }),
  lease("orders/1042", "billing-2", {
    fencingToken: 7,
    remainingMs: 44_000,
    version: 6,
    staged: true,
    txnId,
  }),
  lease("deploy/production", "ci-runner-9", { fencingToken: 88, remainingMs: 53_000, waiters: 2 }),
];

const waiting = ["ci-runner-4", "anna@laptop"].map((owner) => ({
  owner,
  sinceUnixMs: nowMs - 41_000,
}));
const noState = { stateEtag: undefined, updatedAtUnix: undefined, metadata: {} };
const awaited = leases
  .filter(({ waiters }) => waiters)
  .map((held) => ({ ...held, ...noState, held: true, waiting }));

function queue(name: string, counts: readonly [number, number, number, number], age: number) {
  const [ready, delayed, inFlight, dead] = counts;
  const address = { namespace: "default", queue: name };
  const work = { workers: inFlight, runningSeconds: inFlight };
  const messages = { ready, delayed, retrying: 0, inFlight, dead };
  return { ...address, ...messages, oldestAgeSeconds: ready > 0 ? age : undefined, ...work };
}

function clusterAt(own: string): IslandsStatus {
  const voters = names.map((backendHash) => ({ backendHash, storeId: backendHash }));
  const healthy = { reachable: true, seenAtMs: nowMs, epoch: 2, open: 0, inDoubt: 0, lag: 0 };
  return {
    name: own,
    backendHash: own,
    selfEndpoint: urlOf(own),
    joinsFrom: 0,
    votesFrom: 0,
    config: { clusterId: "shop", epoch: 2, islands: names, voters, previous: [] },
    leaderEndpoint: urlOf("us"),
    term: 4,
    leaderExpiresAtMs: nowMs + 9_000,
    members: names.map(urlOf),
    witnesses: [],
    islands: names.map((name) => {
      return { ...healthy, name, backendHash: name, endpoint: urlOf(name), role: "voter" };
    }),
  };
}

function transactionOf(backendHash: string, keys: readonly string[]) {
  return {
    txnId,
    state: "pending",
    shared: true,
    participants: keys.map((key) => ({ namespace: "default", key, backendHash, applied: false })),
    createdAtUnix: nowMs / 1000 - 16,
    updatedAtUnix: nowMs / 1000,
    expiresAtUnix: nowMs / 1000 + 44,
    tcTerm: 4,
    inDoubt: false,
  } as const;
}

function snapshotOf(island: string, work: Partial<Snapshot>): Snapshot {
  const held = work.leases?.length ?? 0;
  const staged = work.leases?.filter((one) => one.staged).length ?? 0;
  const waiters = work.awaited ? waiting.length : 0;
  return {
    version: manifest.version,
    mode: "server",
    store: "disk:///var/lib/lockd",
    uptimeMs: 273_600_000,
    draining: false,
    nowUnixMs: nowMs,
    counts: { keysHeld: held, keysMatching: held, staged, liveLeases: held, waiters },
    complete: true,
    leases: [],
    cursor: undefined,
    queues: [],
    moreQueues: false,
    transactions: [],
    moreTransactions: false,
    tc: { mode: "islands" },
    islands: clusterAt(island),
    qrfState: "disengaged",
    trouble: [],
    ...work,
  };
}

/** What the islands report at the poll of that number. */
function snapshotsAt(poll: number): readonly Snapshot[] {
  const emails = queue("emails", [204 + poll * 30, 3, 8, 0], 95);
  const thumbnails = queue("thumbnails", [218 - poll * 6, 0, 4, 0], 6);
  const invoices = { ...queue("invoices", [0, 4, 2, 0], 0), retrying: 4 };
  const webhooks = { ...queue("webhooks", [0, 0, 0, 0], 0), workers: 6 };
  const retryErrors = [{ ...invoices, text: "card declined" }];
  const order = transactionOf("eu", ["orders/1042", "q/emails/msg/1"]);
  const stock = lease("stock/lamp", "billing-2", { staged: true, txnId, remainingMs: 44_000 });
  const price = lease("prices/tea/green", "pricing-1", {
    staged: true,
    fencingToken: 203,
    remainingMs: 33_000,
  });
  const ofUs = { leases: [stock], transactions: [transactionOf("us", [stock.key])] };
  return [
    snapshotOf("eu", { leases, awaited, queues: [emails, webhooks], transactions: [order] }),
    snapshotOf("us", { ...ofUs, queues: [invoices], retryErrors }),
    snapshotOf("ap", { leases: [price], queues: [thumbnails] }),
  ];
}

/** What the queues of each island report between two polls. */
const tallies: readonly Record<string, QueueTally>[] = [
  { "default/emails": { in: 68, out: 38 }, "default/webhooks": { in: 24, out: 24 } },
  { "default/invoices": { in: 1, out: 1 } },
  { "default/thumbnails": { in: 9, out: 15 } },
];

/** The first screen after a minute of work. */
function liveFrame(): readonly Line[] {
  const size = { columns: 100, rows: 26 };
  const state = initialState({ ...settings, labels: names, size, nowMs: nowMs - 60_000 });
  const requestKey = requestKeyOf(pollRequest(state, 0));
  const events = Array.from({ length: 31 }, (_, poll) =>
    snapshotsAt(poll).flatMap((snapshot, server): DashboardEvent[] => [
      {
        kind: "eventsReceived",
        server,
        events: [],
        tally: new Map(Object.entries(tallies[server] ?? {})),
      },
      { kind: "polled", server, snapshot, requestKey, nowMs: state.nowMs + poll * 2_000 },
    ]),
  ).flat();
  const following = names.map(
    (_, server) => ({ kind: "following", server, following: "yes" }) as const,
  );
  const last = [...following, ...events].reduce(
    (before, event) => reduce(before, event).state,
    state,
  );
  return screenLines({ state: last, glyphs: unicodeGlyphs });
}

const cell = { width: 8.4, height: 16.4 };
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

const background = "#0d1117";

function selectionBar(column: number, row: number, cells: number): string {
  const [x, y] = [margin + column * cell.width, margin + row * cell.height];
  const size = `width="${(cells * cell.width).toFixed(1)}" height="${cell.height}"`;
  return `<rect x="${x.toFixed(1)}" y="${y.toFixed(1)}" ${size} fill="${colours.plain}"/>`;
}

/** The frame in dark terminal colours. `textLength` aligns each span to its cells in any font. */
export function dashboardSvg(): string {
  const lines = liveFrame();
  const width = 100 * cell.width + 2 * margin;
  const height = Math.round(lines.length * cell.height) + 2 * margin;
  const texts = lines.flatMap(({ spans }, row) => {
    let column = 0;
    return spans.flatMap(({ text, tone, isSelected }) => {
      const [, space = "", shown = ""] = /^( *)(.*?) *$/.exec(text) ?? [];
      const x = margin + (column + space.length) * cell.width;
      const bar = isSelected ? [selectionBar(column, row, cellWidth(text))] : [];
      column += cellWidth(text);
      if (shown === "") return [];
      const y = margin + (row + 0.75) * cell.height;
      const length = (cellWidth(shown) * cell.width).toFixed(1);
      const place = `x="${x.toFixed(1)}" y="${y.toFixed(1)}" textLength="${length}"`;
      const escaped = shown.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
      const fill = isSelected ? background : colours[tone];
      return [...bar, `<text ${place} fill="${fill}">${escaped}</text>`];
    });
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" ` +
      `font-family="ui-monospace, Menlo, Consolas, monospace" font-size="14" xml:space="preserve">`,
    "<title>The dashboard of lockd: leases, queues, staged changes and the leader</title>",
    `<rect width="${width}" height="${height}" rx="8" fill="${background}"/>`,
    ...texts,
    "</svg>\n",
  ].join("\n");
}

if (process.argv[1] === import.meta.filename) writeFileSync(dashboardSvgFile, dashboardSvg());
