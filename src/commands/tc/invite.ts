import { UsageError } from "../../api/usage-error.ts";
import { claimFlags, claimsOf, lostRightNotes } from "../../cli/auth/new-bundle.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, requiredArg } from "../../cli/flags.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { parseTimeLimit } from "../../platform/values.ts";

export default class TcInvite extends BaseCommand {
  static override summary = "Print the command with which an island, a standby or a client joins";
  static override description =
    "Run it on the server's machine that has ca.pem. The command holds a token that works " +
    "once; whoever uses it first gets the certificate, so pass it on like a password. The " +
    "server needs no restart. Clients can also be invited to a server of `serve --bootstrap`; " +
    "if that has a standby, name both with --server, which the printed command then includes.";
  static override examples = [
    "lockd tc invite ap",
    "lockd tc invite us --standby",
    "lockd tc invite --client worker-1 -n orders=rw",
    "lockd tc invite --client worker-2 --server locks-a,locks-b",
    "lockd tc invite --client admin --coordinator --rw-all",
  ];
  static override args = { name: requiredArg("name of the island or client") };
  static override flags = {
    client: Flags.boolean({ description: "invite a client", exclusive: ["standby"] }),
    standby: Flags.boolean({ description: "invite a further server for the store of that island" }),
    ...claimFlags,
    coordinator: Flags.boolean({
      description: "the client may commit by id and, with --rw-all, change the cluster",
    }),
    self: Flags.string({ description: "URL at which the newcomer reaches this machine's server" }),
    "valid-for": Flags.string({ description: "how long the token works", default: "1h" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TcInvite);
    const forClients = [...Object.keys(claimFlags), "coordinator"].find((one) => one in flags);
    if (forClients !== undefined && !flags.client) {
      throw new UsageError(`--${forClients} needs --client; an island has every right`);
    }
    const invitee = {
      name: args.name,
      validForMs: parseTimeLimit(flags["valid-for"], "--valid-for"),
      ...(flags.client
        ? ({ kind: "client", claims: claimsOf(flags), isCoordinator: flags.coordinator } as const)
        : ({ kind: flags.standby ? "standby" : "island" } as const)),
    };
    const { invite } = await import("../../features/islands/cli/setup/invitations.ts");
    const invitation = await invite(this.input, invitee, flags.self);
    const { earlierCertificates } = await import("../../features/islands/cli/list-clients.ts");
    const revoke = flags.client ? await earlierCertificates(args.name, this.input) : undefined;
    await writeResult(
      flags,
      { ...invitation, revoke_earlier: revoke },
      asLines(invitation.command),
    );
    if (revoke !== undefined) {
      note(`note: the earlier certificates of ${args.name} stay valid, with their old rights`);
      note(`to revoke them, but not the new one: ${revoke}`);
    }
    for (const line of lostRightNotes(flags)) note(`note: ${line}`);
  }
}
