import { UsageError } from "../../api/usage-error.ts";
import { requiredArg } from "../../cli/flags.ts";
import {
  atLeader,
  LeaderCommand,
  leaderFlags,
} from "../../features/islands/cli/tc/cluster-command.ts";
import { writeConfig } from "../../features/islands/cli/tc/cluster-output.ts";
import { expandStoreUrl } from "../../platform/files/home-directory.ts";

export default class TcVote extends LeaderCommand {
  static override summary = "Name the voters: an odd number of islands and witnesses";
  static override usage = "tc vote MEMBER... [FLAGS]";
  static override description =
    "A majority of them decides every distributed transaction. An island is given by name, " +
    "context, endpoint, or backend hash or a prefix of it. A witness is a store without a " +
    "server, given by its URL; every server must reach it with its own credentials. From then on " +
    "no voter is added automatically. Any server of the cluster may be asked.";
  static override examples = [
    "lockd tc vote eu us aws://my-bucket/witness --island eu",
    "lockd tc vote 3f9c0a1b 77d2e4f0 https://ap.example:9341 --endpoint https://eu.example:9341",
  ];
  static override strict = false;
  static override args = { member: requiredArg("islands and witnesses") };
  static override flags = leaderFlags;

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(TcVote);
    const waitMs = this.waitMs(flags);
    if (argv.length % 2 === 0) {
      const way = "add a witness, such as aws://BUCKET/PREFIX, or leave one out";
      throw new UsageError(`${argv.length} voters are named, and it takes an odd number; ${way}`);
    }
    const view = await this.view(flags);
    const voters: { backendHash?: string; store?: string }[] = [];
    for (const text of argv) {
      const isWitness = /^(?!https?:)[a-z0-9]+:\/\//i.test(text);
      if (isWitness) voters.push({ store: expandStoreUrl(text, process.env) });
      else voters.push({ backendHash: await view.names.hashOf(text, this.input) });
    }
    const call = this.interruptibleCall();
    const { config } = await atLeader(view, { waitMs, ...call }, ({ islands }) =>
      islands.nameVoters({ voters }, call),
    );
    await writeConfig(flags, config, view.names);
  }
}
