import { BaseCommand } from "../../cli/base-command.ts";
import { IslandNames } from "../../cli/connection/island-names.ts";
import { formatOf, note } from "../../cli/output/output.ts";
import { announceFlags, announcement, join } from "../../cli/tc/cluster-command.ts";
import { adviceOf, writeEndpoints } from "../../cli/tc/cluster-output.ts";
import { waitFlags, waitMsOf } from "../../cli/wait-flags.ts";
import { plainText, plural } from "../../platform/text.ts";

export default class TcJoin extends BaseCommand {
  static override summary = "Join a running server's island to the cluster of another";
  static override description =
    "Run it on the machine that has the joining server's bundle. Both servers must run with " +
    "--self, have a TC client bundle, and trust each other's CA. The island keeps its data and " +
    "what it has decided, and stays joined over restarts. Prints the members. Exit code 8: it " +
    "has not joined; the message says why.";
  static override examples = [
    "lockd tc join --self https://us.example:9341 --endpoint https://eu.example:9341",
    "lockd tc join --island eu --wait 2m",
  ];
  static override flags = {
    ...announceFlags,
    ...waitFlags("for the island", "45s"),
  };

  protected override async run(): Promise<void> {
    const { flags } = await this.parse(TcJoin);
    const waitMs = waitMsOf(flags, "45s");
    const announced = await announcement(this.input, flags);
    const signal = this.interruptible();
    const { lockd } = await this.connect(announced.input);
    const { status, island } = await join(announced, lockd, { waitMs, signal });
    const names = await IslandNames.of(announced.input, { status });
    const advice = adviceOf(status, names);
    const { backendHash, role } = island;
    await writeEndpoints(flags, status.members, { backend_hash: backendHash, role, advice });
    if (formatOf(flags) === "json") return;
    const size = plural(status.config?.islands.length ?? 0, "island");
    note(plainText(`joined: ${names.server(announced.self)} is in a cluster of ${size}`));
    if (advice !== undefined) note(plainText(`advice: ${advice}`));
  }
}
