/**
 * What ordinary commands use of islands. Each part loads its code when it is first called, so that
 * a command on a single store starts without it.
 */
import { BaseCommand } from "../../../cli/base-command.ts";
import type { ConnectInput } from "../../../cli/connection/mode.ts";
import type { TxnCluster } from "../../../cli/txn/txn-cluster.ts";

/** A command that can ask other islands than the one that it connects to. */
export abstract class MultiIslandCommand extends BaseCommand {
  /** For a question about the cluster: `input`, or another island if the one in use is silent. */
  protected async anyIsland(input: ConnectInput = this.input): Promise<ConnectInput> {
    const { respondingInput } = await import("./other-islands.ts");
    return await respondingInput(input, { usesOwnServer: this.context.id.startsWith("tc:") });
  }

  /**
   * Runs `work` once. With `--all-islands` it runs once for each island, and `connect` then reaches
   * that island.
   * @param format what `work` prints: `text`, `json`, or `lines` of JSON
   */
  protected async onIslands(format: string, work: () => Promise<void>): Promise<void> {
    if (!this.input.typed.has("all-islands")) return await work();
    const { runOnAllIslands } = await import("./named-islands.ts");
    await runOnAllIslands(this.input, format, async (input) => {
      this.input = input;
      await work();
    });
  }
}

const across = () => import("./decide-across.ts");

export const txnCluster: TxnCluster = {
  withHashes: async (...args) => (await across()).withHashes(...args),
  decideAtLeader: async (...args) => (await across()).decideAtLeader(...args),
  async names({ input, connection }) {
    const { IslandNames } = await import("./island-names.ts");
    const status = await connection.lockd.islands.status({}).catch(() => undefined);
    return status && (await IslandNames.of(input, { status }).catch(() => undefined));
  },
};
