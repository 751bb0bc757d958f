/** A dashboard of the three islands eu, us and ap. */
import type { IslandsStatus } from "../../../src/api/islands.ts";
import type { Snapshot } from "../../../src/tui/source/dashboard-source.ts";
import { pollRequest, requestKeyOf } from "../../../src/tui/view-model/polls.ts";
import type { DashboardState } from "../../../src/tui/view-model/state.ts";
import { screenReaderLines } from "./drawing.ts";
import { DashboardDriver } from "./driver.ts";
import { sampleLease, sampleNowMs, sampleSnapshot } from "./sample-data.ts";

export const names = ["eu", "us", "ap"];
export const urlOf = (name: string): string => `https://${name}.example:9341`;

export const cachedIslands = names.map((name) => ({
  name,
  endpoints: [urlOf(name)],
  isOwn: name === "eu",
}));

interface View extends Partial<IslandsStatus> {
  readonly all?: readonly string[];
  readonly down?: readonly string[];
  readonly clusterId?: string;
}

/** What the island `own` reports; its only lease is named after it. */
export function snapshotOf(
  own: string,
  { all = names, down = [], clusterId = "c", ...more }: View = {},
) {
  const hashes = all.map((name) => `hash-${name}`);
  const voters = hashes.map((backendHash) => ({ backendHash, storeId: backendHash }));
  const islands: IslandsStatus = {
    name: own,
    backendHash: `hash-${own}`,
    selfEndpoint: urlOf(own),
    joinsFrom: 0,
    config: { clusterId, epoch: 2, islands: hashes, voters, previous: [] },
    leaderEndpoint: urlOf("eu"),
    term: 1,
    leaderExpiresAtMs: sampleNowMs + 9_000,
    members: all.map(urlOf),
    votesFrom: 0,
    witnesses: [],
    islands: all.map((name) => ({
      name,
      backendHash: `hash-${name}`,
      endpoint: urlOf(name),
      role: "voter" as const,
      reachable: !down.includes(name),
      seenAtMs: sampleNowMs,
      epoch: 2,
      open: 0,
      inDoubt: 0,
      lag: 0,
    })),
    ...more,
  };
  const leases = [sampleLease(1, { key: `key-of-${own}` })];
  return sampleSnapshot({ leases, queues: [], transactions: [], tc: { mode: "islands" }, islands });
}

export class ClusterDriver extends DashboardDriver {
  constructor(more: Partial<DashboardState> = {}) {
    super({ labels: [urlOf("eu")] });
    this.state = { ...this.state, discoversIslands: true, ...more };
  }

  hears(server: number, own: string, view?: View, more: Partial<Snapshot> = {}): this {
    const requestKey = requestKeyOf(pollRequest(this.state, server));
    const snapshot = { ...snapshotOf(own, view), ...more };
    return this.dispatch({ kind: "polled", server, snapshot, requestKey, nowMs: sampleNowMs });
  }

  /** The island of that name reports this work. */
  reports(own: string, work: Partial<Snapshot>): this {
    return this.hears(names.indexOf(own), own, {}, work);
  }

  hearsAll(view?: View): this {
    for (const [at, name] of (view?.all ?? names).entries()) this.hears(at, name, view);
    return this;
  }

  loses(server: number): this {
    const cause = { code: "transport", detail: "connection refused" };
    return this.dispatch({ kind: "pollFailed", server, failure: cause, nowMs: sampleNowMs });
  }

  get header(): string {
    return this.screen.split("\n")[1] ?? "";
  }

  get speech(): readonly string[] {
    return screenReaderLines(this.state);
  }
}
