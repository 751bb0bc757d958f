/** Runs the effects that `reduce` returns and dispatches their results. */
import { setTimeout as sleep } from "node:timers/promises";
import { cut } from "../cli/output/cells.ts";
import { describeFailure } from "../platform/text.ts";
import type { Dashboard } from "./dashboard.ts";
import type { DashboardSource, ListedIsland } from "./source/dashboard-source.ts";
import type { DashboardEvent, Effect } from "./view-model/state.ts";
import { withTimeout } from "./watching.ts";

/** Terminals limit OSC 52; all that support it accept this much (75,000 base64 characters). */
const clipboardBytesMax = 56_000;

/** A query may have to read every document of a namespace, and a filter thousands of messages. */
const searchTimeoutMs = 60_000;

/** Longer than the interval at which a held key repeats. */
const selectionRestMs = 200;

export interface EffectPorts {
  readonly sources: readonly DashboardSource[];
  readonly quit: () => void;
  readonly wake: () => void;
  readonly watchIsland: (island: ListedIsland) => void;
  /** Writes directly to the terminal, bypassing Ink. */
  readonly writeTerminal: (text: string) => void;
  /** Aborted when the dashboard exits. */
  readonly signal: AbortSignal;
}

/** Always dispatches the result asynchronously, after the dispatch that caused the effect. */
export async function runEffect(
  ports: EffectPorts,
  effect: Effect,
  dispatch: Dashboard["dispatch"],
): Promise<void> {
  const event = await resultOf(ports, effect, dispatch).catch((error: unknown): DashboardEvent => {
    const failure = describeFailure(error);
    if (effect.kind !== "detail") return { kind: "actionFailed", failure };
    return { kind: "detailLoaded", subject: effect.subject, failure };
  });
  if (event !== undefined && !ports.signal.aborted) dispatch(event);
}

async function resultOf(
  { sources, quit, wake, watchIsland, writeTerminal, signal }: EffectPorts,
  effect: Effect,
  dispatch: Dashboard["dispatch"],
): Promise<DashboardEvent | undefined> {
  const sourceAt = (index: number): DashboardSource => {
    const source = sources[index];
    if (source === undefined) throw new Error(`there is no server ${index}`);
    return source;
  };
  switch (effect.kind) {
    case "quit":
      quit();
      return undefined;
    case "refresh":
      wake();
      return undefined;
    case "watchIsland":
      watchIsland(effect.island);
      return undefined;
    case "copy": {
      const bytes = Buffer.from(effect.text);
      if (bytes.length > clipboardBytesMax) {
        const failure = { code: "too_long", detail: "too much for a clipboard" };
        return { kind: "actionFailed", failure };
      }
      // OSC 52 sets the terminal's clipboard, which also works over ssh.
      writeTerminal(`\u001b]52;c;${bytes.toString("base64")}\u0007`);
      const { length } = effect.text.split("\n");
      return { kind: "copied", text: length > 1 ? `${length} lines` : cut(effect.text, 70) };
    }
    case "rest":
      await sleep(selectionRestMs, undefined, { ref: false });
      return { kind: "rested", subject: effect.subject };
    case "detail": {
      const { server, subject } = effect;
      const detail = await withTimeout(
        sourceAt(server),
        (limited) => sourceAt(server).detail(subject, limited),
        signal,
        subject.kind === "stored" || subject.kind === "queue" ? searchTimeoutMs : undefined,
      );
      return { kind: "detailLoaded", subject, detail };
    }
    case "control": {
      const text = await sourceAt(effect.server).control?.(effect.verb);
      return text === undefined ? undefined : { kind: "actionDone", text };
    }
    case "act": {
      const onProgress = (text: string) => dispatch({ kind: "actionProgressed", text });
      const text = await sourceAt(effect.server).act(effect.action, signal, onProgress);
      return { kind: "actionDone", text };
    }
  }
}
