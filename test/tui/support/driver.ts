import type { OverviewLease } from "../../../src/api/observation.ts";
import type { Detail } from "../../../src/tui/source/dashboard-source.ts";
import { lineText, unicodeGlyphs } from "../../../src/tui/view/line.ts";
import { pollRequest, requestKeyOf } from "../../../src/tui/view-model/polls.ts";
import { reduce } from "../../../src/tui/view-model/reduce.ts";
import { selectedRow } from "../../../src/tui/view-model/rows.ts";
import {
  type DashboardEvent,
  type DashboardState,
  type Effect,
  initialState,
  type KeyPress,
} from "../../../src/tui/view-model/state.ts";
import { screenLines } from "./drawing.ts";
import { sampleLease, sampleNowMs, sampleSnapshot } from "./sample-data.ts";

/** Feeds events to the reducer one at a time and records the effects. */
export class DashboardDriver {
  state: DashboardState;
  effects: Effect[] = [];

  constructor(more: { writable?: boolean; labels?: readonly string[] } = {}) {
    const { writable = false, labels = ["one"] } = more;
    const size = { columns: 80, rows: 23 };
    this.state = initialState({ labels, writable, refreshMs: 2_000, size, nowMs: sampleNowMs });
  }

  dispatch(event: DashboardEvent): this {
    const { state, effects } = reduce(this.state, event);
    this.state = state;
    this.effects.push(...effects);
    return this;
  }

  /** Names of keys, or text. */
  press(...keys: readonly (KeyPress["name"] | { readonly text: string })[]): this {
    for (const key of keys) {
      const press =
        typeof key === "string" ? { name: key, text: "" } : { name: "character", ...key };
      this.dispatch({ kind: "key", press: press as KeyPress });
    }
    return this;
  }

  type(text: string): this {
    return this.press({ text });
  }

  poll(more: Parameters<typeof sampleSnapshot>[0] = {}, nowMs = sampleNowMs): this {
    const requestKey = requestKeyOf(pollRequest(this.state, 0));
    return this.dispatch({
      kind: "polled",
      server: 0,
      snapshot: sampleSnapshot(more),
      requestKey,
      nowMs,
    });
  }

  /** Answers the last request for a page. */
  answer(detail: Detail): this {
    const effect = this.asked().findLast((one) => one.kind === "detail");
    if (effect === undefined) throw new Error("no page was asked for");
    return this.dispatch({ kind: "detailLoaded", subject: effect.subject, detail });
  }

  get screen(): string {
    return screenLines({ state: this.state, glyphs: unicodeGlyphs }).map(lineText).join("\n");
  }

  /** The effects since the last call. */
  asked(): readonly Effect[] {
    return this.effects.splice(0);
  }

  get selected(): string {
    const row = selectedRow(this.state);
    return row?.kind === "lease" ? row.item.key : (row?.kind ?? "nothing");
  }
}

/** A run of consecutive leases. */
export const leases = (count: number, from = 0): OverviewLease[] =>
  Array.from({ length: count }, (_, at) => sampleLease(from + at));
