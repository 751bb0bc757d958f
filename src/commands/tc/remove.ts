import { requiredArg } from "../../cli/flags.ts";
import { confirm } from "../../cli/input/prompt.ts";
import {
  atLeader,
  LeaderCommand,
  leaderFlags,
  yesFlag,
} from "../../features/islands/cli/tc/cluster-command.ts";
import { warnOfOneVoter, writeConfig } from "../../features/islands/cli/tc/cluster-output.ts";
import { plainText } from "../../platform/text.ts";

export default class TcRemove extends LeaderCommand {
  static override summary = "Remove an island that will not come back";
  static override description =
    "The others stop retaining outcomes for it, so its transactions may remain in doubt. Stop " +
    "its servers first; if you named it in lockd tc vote, run that again without it. Needs a " +
    "majority of the voters. If it is started again, it returns; see lockd tc leave. " +
    "Also removes an external resource manager. Any server may be asked.";
  static override examples = [
    "lockd tc remove ap --island eu",
    "lockd tc remove 3f9c0a1b --yes --endpoint https://eu.example:9341",
  ];
  static override args = {
    member: requiredArg("the island: name, context, endpoint, or backend hash or a prefix of it"),
  };
  static override flags = { yes: yesFlag, ...leaderFlags };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TcRemove);
    const waitMs = this.waitMs(flags);
    const view = await this.view(flags, { withRegistry: true });
    const backendHash = await view.names.hashOf(args.member, this.input);
    const label = plainText(view.names.label(backendHash));
    await confirm(`Give up ${label} for good? It will learn no more outcomes.`, flags.yes);
    const call = this.interruptibleCall();
    const { config } = await atLeader(view, { waitMs, ...call }, ({ islands }) =>
      islands.remove({ backendHash }, call),
    );
    await writeConfig(flags, config, view.names);
    warnOfOneVoter(flags, config, view);
  }
}
