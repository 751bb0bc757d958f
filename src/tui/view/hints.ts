/** The keys that the footer offers. */
import { actionOn, pauseOrResume, targetIsland, targetOf } from "../view-model/actions.ts";
import { isBrowsing } from "../view-model/browsing.ts";
import { serverNoun } from "../view-model/islands.ts";
import { selectedLink } from "../view-model/pages.ts";
import type { DashboardState } from "../view-model/state.ts";

/** The keys that do something now, most useful first. */
export function hintsOf(state: DashboardState): readonly string[] {
  const { overlay, input } = state;
  if (overlay?.kind === "confirm") return ["esc cancel"];
  if (input !== undefined)
    return [`enter ${input.kind === "filter" ? "keep" : "run"}`, "esc cancel"];
  const back = overlay?.filter ? "esc clear" : "esc back";
  if (overlay?.kind === "help") return [back, "/ filter"];
  const possible = actionHints(state);
  const actions = state.writable ? possible : [];
  if (overlay !== undefined) {
    const open = selectedLink(state, overlay) === undefined ? [] : ["enter open"];
    const locked = possible.length > actions.length ? ["--write for actions"] : [];
    const isSearch = isBrowsing(overlay) && overlay.detail?.kind !== "namespaces";
    const search = isSearch ? ["/ prefix or query", "r reload"] : ["/ filter"];
    // On a page without a list, the actions matter more than the filter.
    const first = open.length > 0 ? [...open, ...search, ...actions] : [...actions, ...search];
    return [back, ...first, ...locked, "y copy", "? help"];
  }
  const tab = state.servers.length > 1 ? [`tab next ${serverNoun(state)}`] : [];
  const { label } = state.servers[targetIsland(state)] ?? {};
  const control =
    state.controlsIslands && state.writable ? [`K kill ${label}`, `S restart ${label}`] : [];
  const first =
    control.length > 0
      ? [...control, ...tab, "enter open", ...actions]
      : ["enter open", ...actions, ...tab];
  const more =
    state.screen === "keys" ? ["s stored keys", "/ filter", "y copy"] : ["y copy", "/ filter"];
  return ["? help", "q quit", ...first, ...more, ": command"];
}

/** The actions that `--write` allows on what is selected. */
function actionHints(state: DashboardState): readonly string[] {
  const target = targetOf(state);
  const can = (kind: "release" | "purge" | "purgeMessages", isOne = false): boolean =>
    typeof actionOn(target, kind, isOne) !== "string";
  if (can("release")) return ["R release"];
  if (can("purge", true)) return ["d put back", "x delete", "D/X all"];
  return [
    target.isDelayed && "t retry",
    Boolean(target.queue?.retrying) && "T retry all",
    target.message && "c cancel",
    ...(can("purge") ? ["D put all back", "X delete all"] : []),
    target.queue && `P ${pauseOrResume(target)}`,
    can("purgeMessages") && "C purge",
  ].filter((hint) => typeof hint === "string");
}
