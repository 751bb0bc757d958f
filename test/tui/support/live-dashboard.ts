/** The reducer and its effects over a real `Lockd`, driven by typed text. */

import type { Lockd } from "../../../src/api/lockd.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { runEffect } from "../../../src/tui/effects.ts";
import { lockdSource } from "../../../src/tui/source/lockd-source.ts";
import { pollRequest } from "../../../src/tui/view-model/polls.ts";
import { DashboardDriver } from "./driver.ts";

const { signal } = new AbortController();

export function liveDashboard(lockd: Lockd, writable = true, clock?: Pick<Clock, "wallMs">) {
  const info = { mode: "inline", store: "mem://", version: undefined } as const;
  const source = lockdSource(lockd, info, clock && (() => clock.wallMs()));
  const driver = new DashboardDriver({ writable });
  if (clock) driver.dispatch({ kind: "tick", nowMs: clock.wallMs() });
  const notices: (string | undefined)[] = [];
  const [quit, wake, watchIsland, writeTerminal] = Array(4).fill(() => {});
  const ports = { sources: [source], quit, wake, watchIsland, writeTerminal, signal };
  const poll = async () =>
    driver.poll(await source.poll(pollRequest(driver.state, 0), signal), clock?.wallMs());
  const runEffects = async () => {
    while (driver.effects.length > 0) {
      for (const effect of driver.asked()) {
        if (effect.kind === "refresh") await poll();
        await runEffect(ports, effect, (event) => {
          driver.dispatch(event);
          if (event.kind.startsWith("action")) notices.push(driver.state.notice?.text);
        });
      }
    }
  };
  /** Types each text, runs the effects, polls, and returns the screen. */
  const type = async (...texts: readonly string[]) => {
    for (const text of texts) {
      driver.type(text);
      await runEffects();
      await poll();
      await runEffects();
    }
    return driver.screen;
  };
  return { driver, notices, type, source, poll };
}
