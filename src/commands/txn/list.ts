import { writeFields } from "../../api/operations/fields.ts";
import { txnCalls } from "../../api/operations/transactions.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags } from "../../cli/flags.ts";
import { note, noteDamaged, writeList } from "../../cli/output/output.ts";
import { txnFlags } from "../../cli/txn/txn-input.ts";
import { listText, namesForList, settleNotes } from "../../cli/txn/txn-output.ts";
import { txnCluster } from "../../features/islands/cli/command-parts.ts";
import { firstGiven, parseWhole } from "../../platform/values.ts";

export default class TxnList extends BaseCommand {
  static override summary = "List the transactions that are recorded";
  static override description =
    "Undecided ones, and decided ones that are not finished everywhere. Finished ones are not " +
    "listed; look one up with lockd txn explain. Damaged ones are named on stderr, and as " +
    "`damaged` in JSON.";
  static override examples = ["lockd txn list", "lockd txn list --in-doubt --json"];
  static override flags = {
    output: txnFlags.output,
    state: Flags.string({ description: "only these", options: ["pending", "commit", "rollback"] }),
    "in-doubt": Flags.boolean({
      description:
        "only those past their deadline, prepared for over 10 s, or not applied everywhere",
    }),
    limit: Flags.string({ description: "transactions at most, 1 to 1000", default: "100" }),
    cursor: Flags.string({ description: "continue after the previous page" }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TxnList);
    const request = {
      state: flags.state,
      inDoubt: flags["in-doubt"],
      limit: parseWhole(flags.limit, "--limit", 1),
      cursor: firstGiven(flags.cursor),
    };
    const connection = await this.connect({ ...this.input, readsAllNamespaces: true });
    const page = await connection.lockd.transactions.list(request, this.call);
    const json = writeFields(txnCalls.list.response, page);
    const names = await namesForList({ input: this.input, connection, cluster: txnCluster }, page);
    const none = page.damaged.length > 0 ? "only damaged transactions" : "no transactions";
    await writeList(flags, json, listText(page, names), `${none} to list`);
    if (flags.json !== true) for (const text of settleNotes(page)) note(text);
    noteDamaged(page.damaged.map(({ txnId, detail }) => [txnId, detail]));
  }
}
