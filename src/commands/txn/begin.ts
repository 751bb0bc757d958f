import { BaseCommand } from "../../cli/base-command.ts";
import { namesTarget, targetExportLines } from "../../cli/connection/exported-target.ts";
import { clientConfig, selectMode } from "../../cli/connection/mode.ts";
import { Flags, outputFlag } from "../../cli/flags.ts";
import { exportLine, unsetLine } from "../../cli/output/eval-output.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { callingScript } from "../../cli/shell/ancestors.ts";
import { noteStaged } from "../../cli/shell/shell-notes.ts";
import { openBegunTxn } from "../../cli/shell/shell-rules.ts";
import { txnClusterVariable, txnIslandsVariable } from "../../cli/txn/txn-locality.ts";
import { expectLaterChanges } from "../../runner/txn/nested-commands.ts";

export default class TxnBegin extends BaseCommand {
  static override summary = "Make a transaction id for several keys";
  static override description =
    "Prints it for eval; every acquire in the same shell then joins the transaction, and " +
    "lockd txn commit or rollback decides all of it. Nothing is recorded before the first " +
    "change. The transaction belongs to one store, unless it is begun with --islands.";
  static override examples = [
    'eval "$(lockd txn begin)"',
    'eval "$(lockd txn begin --islands --island eu)"',
    "lockd txn begin --json",
  ];
  static override flags = {
    islands: Flags.boolean({
      description: "let keys on all islands join; --server or --island selects the cluster",
    }),
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TxnBegin);
    const { mintTxnId } = await import("../../client/txn/own-txn.ts");
    const txnId = mintTxnId(Date.now());
    const { islands } = flags;
    const clusterId = islands ? await this.#clusterId(txnId) : undefined;
    const variables = {
      LOCKD_CLIENT_TXN_ID: txnId,
      [txnIslandsVariable]: islands ? "1" : undefined,
      [txnClusterVariable]: clusterId,
    };
    const lines = Object.entries(variables).flatMap(([name, value]) => {
      if (value !== undefined) return exportLine(name, value);
      return name in process.env ? unsetLine(name) : [];
    });
    const json = { txn_id: txnId, islands, cluster_id: clusterId };
    // Over islands a named server only stands for its cluster.
    const address = !islands && namesTarget(this.input) ? await this.#connectionLines(txnId) : "";
    const { shell } = this;
    const script = callingScript();
    const earlier = openBegunTxn(shell);
    // A child script that begins its own transaction does not abandon its caller's.
    if (earlier && shell.history(earlier).start?.script === script) noteStaged(shell, earlier);
    await shell.record(txnId, { kind: "started", command: "begin", script });
    await expectLaterChanges(process.env.LOCKD_CLIENT_TXN_ID, process.env);
    await writeResult(flags, json, asLines(lines) + address);
  }

  async #connectionLines(txnId: string): Promise<string> {
    const { mode } = await this.connect({ ...this.input, takesTcBundle: false });
    return targetExportLines("BEGUN", txnId, this.input, mode);
  }

  /**
   * Undefined without a server; the first acquire then determines the cluster.
   * @throws not_one_cluster
   */
  async #clusterId(txnId: string): Promise<string | undefined> {
    const { kind, source } = selectMode(this.input, await clientConfig(this.input));
    // The environment's server is often a leftover of the shell's last lease.
    if (kind === "inline" || source === "LOCKD_CLIENT_SERVER") return undefined;
    const { joinTxn } = await import("../../cli/txn/join-txn.ts");
    const connection = await this.connect({ ...this.input, takesTcBundle: false });
    const begun = { LOCKD_CLIENT_TXN_ID: txnId, [txnIslandsVariable]: "1" };
    return (await joinTxn(connection, txnId, begun, { ...this.call, mayExport: true })).clusterId;
  }
}
