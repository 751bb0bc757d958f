/** Runs scenarios on one topology, and formats the table of results. */
import { repeatAfterTimeout } from "../support/flaky.ts";
import { Cluster } from "./harness/cluster.ts";
import type { Scenario } from "./scenarios.ts";
import { Disturbed, hasOwner, Stage } from "./stage.ts";
import type { Topology } from "./topologies.ts";

/** A scenario that is disturbed this often has failed. */
const attemptsMax = 5;

/** With polling all but off, a waiting consumer gets a message only if it is woken. */
const flags = ["--queue-poll-interval", "1h", "--queue-resilient-poll-interval", "1h"];

export type Cell =
  | { readonly kind: "passed"; readonly seconds: number; readonly disturbed: readonly string[] }
  | { readonly kind: "failed"; readonly error: unknown; readonly directory: string | undefined }
  | { readonly kind: "not applicable"; readonly why: string };

/** One topology's cluster, which scenarios share until one fails or loses an island for good. */
export class Column {
  readonly #name: string;
  readonly #topology: Topology;
  #cluster: Cluster | undefined;

  constructor(name: string, topology: Topology) {
    this.#name = name;
    this.#topology = topology;
  }

  /** Never rejects. The stores and logs of a failure are kept. */
  async run(scenario: Scenario): Promise<Cell> {
    const why = scenario.needs?.map((need) => need(this.#topology)).find(Boolean);
    if (why) return { kind: "not applicable", why };
    const startedMs = performance.now();
    const disturbed: string[] = [];
    let directory: string | undefined;
    const undisturbed = async (): Promise<void> => {
      try {
        await this.#attempt(scenario);
      } catch (error) {
        directory = this.#cluster?.directory;
        const isRepeated =
          error instanceof Disturbed && disturbed.push(error.message) < attemptsMax;
        await this.close({ keepFiles: !isRepeated });
        if (!isRepeated) throw error;
        await undisturbed();
      }
    };
    try {
      await repeatAfterTimeout(`failover on ${this.#name}: ${scenario.title}`, undisturbed);
      return { kind: "passed", seconds: (performance.now() - startedMs) / 1_000, disturbed };
    } catch (error) {
      return { kind: "failed", error, directory };
    }
  }

  async close(options?: { keepFiles: boolean }): Promise<void> {
    await this.#cluster?.close(options);
    this.#cluster = undefined;
  }

  async #attempt({ run, startsOn }: Scenario): Promise<void> {
    if (startsOn) await this.close();
    this.#cluster ??= await Cluster.start({ ...this.#topology, flags, startsOn });
    const cluster = this.#cluster;
    const stage = await Stage.on(cluster, this.#topology);
    await run(stage);
    await cluster.restore();
    await stage.untilFinished();
    if (!cluster.islands.every(hasOwner)) await this.close();
  }
}

/** `columns` has the cells of each topology, in the order of `rows`. */
export function tableOf(
  rows: readonly Scenario[],
  columns: ReadonlyMap<string, readonly Cell[]>,
): string {
  const notes: string[] = [];
  const textOf = (cell: Cell | undefined): string => {
    if (cell?.kind === "passed") return `ok ${Math.ceil(cell.seconds)}s`;
    if (cell?.kind !== "not applicable") return "FAILED";
    if (!notes.includes(cell.why)) notes.push(cell.why);
    return `n/a (${notes.indexOf(cell.why) + 1})`;
  };
  const lines = [
    ["", ...columns.keys()],
    ...rows.map(({ title }, at) => [title, ...[...columns.values()].map((all) => textOf(all[at]))]),
  ];
  const widthOf = (at: number) => Math.max(...lines.map((line) => line[at]?.length ?? 0));
  const table = lines.map((line) => line.map((text, at) => text.padEnd(widthOf(at))).join("  "));
  const footnotes = notes.map((why, at) => `(${at + 1}) ${why}`);
  return [...table.map((line) => line.trimEnd()), "", ...footnotes].join("\n");
}
