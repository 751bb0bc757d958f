import { failure } from "../../api/errors.ts";
import type { TxnOutcome } from "../../api/islands.ts";
import { Flags } from "../../cli/flags.ts";
import { confirm } from "../../cli/input/prompt.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import {
  atLeader,
  LeaderCommand,
  leaderFlags,
  yesFlag,
} from "../../features/islands/cli/tc/cluster-command.ts";
import { writeConfig } from "../../features/islands/cli/tc/cluster-output.ts";
import {
  choicesInput,
  chooseOutcomes,
  doubtLine,
  recoverQuestion,
} from "../../features/islands/cli/tc/recover.ts";

const ids = (description: string) => Flags.string({ description, multiple: true, helpValue: "ID" });

export default class TcRecover extends LeaderCommand {
  static override summary = "Bootstrap new voters after a majority is lost for good";
  static override description =
    "The last resort: islands that do not respond are removed, so never use it during a mere " +
    "network partition. Outcomes that a surviving store has accepted still hold. For each " +
    "transaction that no survivor knows, you are prompted unless a flag chooses its outcome. " +
    "Exit code 4, with nothing changed: a majority still responds, or the printed transactions " +
    "need an outcome.";
  static override examples = [
    "lockd tc recover --island eu",
    "lockd tc recover --yes --commit d3kq0ls2v1g0005fn5g0 --rest rollback",
  ];
  static override flags = {
    commit: ids("commit this transaction if in doubt; repeatable"),
    rollback: ids("roll this one back if in doubt; repeatable"),
    rest: Flags.string({
      description: "outcome for all other transactions in doubt",
      options: ["commit", "rollback"],
    }),
    yes: yesFlag,
    ...leaderFlags,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcRecover);
    const waitMs = this.waitMs(flags);
    const choices = choicesInput(flags);
    const view = await this.view(flags);
    await confirm(recoverQuestion(view), flags.yes);
    const call = this.interruptibleCall();
    const outcomes: TxnOutcome[] = [];
    for (;;) {
      const { inDoubt, config } = await atLeader(view, { waitMs, ...call }, ({ islands }) =>
        islands.recover({ outcomes }, call),
      );
      if (config !== undefined) {
        const unused = [...choices.byId.keys()].filter(
          (id) => !outcomes.some((o) => o.txnId === id),
        );
        if (unused.length > 0)
          note(`warning: not in doubt, so not decided here: ${unused.join(" ")}`);
        return await writeConfig(flags, config, view.names);
      }
      const chosen = await chooseOutcomes(view, inDoubt, choices);
      outcomes.push(...chosen);
      const open = inDoubt.filter((id) => !chosen.some(({ txnId }) => txnId === id));
      if (open.length === 0) continue;
      const lines = await Promise.all(open.map((txnId) => doubtLine(view, txnId)));
      await writeResult(flags, { in_doubt: open }, asLines(lines));
      throw failure("tc_outcomes_needed", `${open.length} in doubt; nothing was changed`);
    }
  }
}
