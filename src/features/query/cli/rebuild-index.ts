/** `lockd index rebuild`: one line for each namespace. */

import { failure } from "../../../api/errors.ts";
import { normalizeNamespace } from "../../../api/names.ts";
import { writeOut } from "../../../cli/output/output.ts";
import { asLines } from "../../../cli/output/plain-text.ts";
import { Progress, type ProgressMode } from "../../../cli/output/progress.ts";
import { requireStore, type StoreTarget } from "../../../embedded/existing-store.ts";
import type { Engine } from "../../../engine/engine.ts";
import { SystemClock } from "../../../platform/clock.ts";
import { keepAwake } from "../../../platform/pause.ts";

interface RebuildOptions extends StoreTarget {
  /** Undefined: all namespaces. */
  readonly namespace: string | undefined;
  readonly signal: AbortSignal;
  /** Only list the namespaces that would be rebuilt. */
  readonly dryRun: boolean;
  readonly asJson: boolean;
  readonly progress: ProgressMode;
}

/** Rebuilds indexes, printing one line per namespace. @throws not_found, index_unavailable */
export async function printRebuilds(job: RebuildOptions): Promise<void> {
  const { store, encryption, log, namespace, dryRun, asJson } = job;
  await requireStore(store, log);
  const label = (await import("../../../storage/store-url.ts")).storeLabel(store);
  const { openInlineEngine } = await import("../../../embedded/inline-engine.ts");
  const { lockd: engine } = await openInlineEngine(store, { encryption, log });
  // The listing of namespaces pauses on the engine's timers, which keep no process alive.
  const awake = keepAwake(new SystemClock());
  try {
    const names = namespace === undefined ? await engine.namespaces() : [namespace];
    if (names.length === 0) throw failure("not_found", `${label} has no namespaces yet`);
    for (const name of names) {
      const normal = normalizeNamespace(name, "default");
      const result = dryRun
        ? { namespace: normal, rebuilt: false, dry_run: true }
        : await rebuild(engine, name, job);
      const fields = Object.entries(result).map(([field, value]) => `${field}=${value}`);
      const text = dryRun ? `namespace=${normal} would be rebuilt` : fields.join(" ");
      await writeOut(asLines(asJson ? JSON.stringify(result) : text));
    }
  } finally {
    clearInterval(awake);
    await engine.close();
  }
}

/** Progress has no total: the index is built in one pass, without counting documents first. */
async function rebuild(engine: Engine, name: string, { signal, progress: mode }: RebuildOptions) {
  const work = { label: `index ${name}`, total: undefined, counted: "documents" };
  const progress = new Progress(work, mode);
  progress.start();
  try {
    const onProgress = (documents: number): void => progress.reach(documents);
    const options = { signal, onProgress };
    const { namespace, rebuilt, seq } = await engine.queries.rebuildIndex(name, options);
    return { namespace, rebuilt, index_seq: seq };
  } finally {
    progress.stop();
  }
}
