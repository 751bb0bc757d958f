import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, optionalArg } from "../../cli/flags.ts";
import { formatOf, note } from "../../cli/output/output.ts";
import { waitFlags, waitMsOf } from "../../cli/wait-flags.ts";
import { IslandNames } from "../../features/islands/cli/island-names.ts";
import { hasToken, islandFlags, tokenInput } from "../../features/islands/cli/setup/setup-flags.ts";
import {
  announceFlags,
  announcement,
  join,
} from "../../features/islands/cli/tc/cluster-command.ts";
import { adviceOf, writeEndpoints } from "../../features/islands/cli/tc/cluster-output.ts";
import { plainText, plural } from "../../platform/text.ts";

export default class TcJoin extends BaseCommand {
  static override summary = "Join a cluster: this machine with a token, or else a running server";
  static override description =
    "With a token from `lockd tc invite` it gets certificates, writes config.yaml as `tc init` " +
    "does, and serves; a restart is plain `lockd serve`. It is safe to repeat. Without a token " +
    "it joins a running server to the cluster of another: run it on the machine that has the " +
    "joining server's bundle. Both servers must run with --self, have a TC client bundle, and " +
    "trust each other's CA; --endpoint, --server or --island names the server to ask, which is " +
    "in the cluster. Either way the island keeps its data and what it has decided. Exit " +
    "code 8: it has not joined; the message says why.";
  static override examples = [
    "lockd tc join eu.example.org:9341/i7kq2…m4xd",
    "lockd tc join - --store aws://us-locks/lockd --storage-key us.key <token.txt",
    "lockd tc join --self https://us.example:9341 --endpoint https://eu.example:9341",
    "lockd tc join --island eu --wait 2m",
  ];
  static override args = { token: optionalArg("the token, or - for stdin; default LOCKD_TOKEN") };
  static override flags = {
    ...announceFlags,
    ...islandFlags,
    "storage-key": Flags.string({ description: "for a standby: file of auth export-storage-key" }),
    ...waitFlags("for the island", "45s"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TcJoin);
    const waitMs = waitMsOf(flags, "45s");
    if (hasToken(args.token, this.input)) {
      const token = await tokenInput(args.token, process.env);
      const { joinIsland } = await import("../../features/islands/cli/setup/join-island.ts");
      const how = { storageKeyFile: flags["storage-key"], serves: !flags["no-serve"], waitMs };
      process.exitCode = await joinIsland(this.input, { ...this.context, ...how, token });
      return;
    }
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
