import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, optionalArg, outputFlag, serverBundleFlag } from "../../cli/flags.ts";

export default class AuthRevoke extends BaseCommand {
  static override summary = "Revoke certificates by their serials or names";
  static override description =
    "Adds the serials to the denylist in the server bundle and in every server*.pem beside it, " +
    "and saves them in the server's store. All servers of all islands then refuse those clients " +
    "and their renewals, and close their connections; the command names the islands that have " +
    "not confirmed. A bucket needs its credentials, unless --server names a " +
    "running server. With --out, --no-propagate or another --server-in, a store changes only if " +
    "--store or --server names it. Exit code 1 when one of the bundles could not be changed, and " +
    "that of the cause when the store could not be reached. For a server with separate " +
    "certificate files, only the store changes.";
  static override usage = "auth revoke SERIAL|NAME... [FLAGS]";
  static override examples = [
    "lockd auth revoke 1d956cf1f7e56e24",
    "lockd auth revoke web-2",
    "lockd auth revoke --list",
    "lockd auth revoke --repair",
    "lockd auth revoke web-7/CN=worker-1#2f1c9a40d37be815",
    "lockd auth revoke 2F:1C:9A:40:D3:7B:E8:15 --server-in /etc/lockd/server.pem --no-propagate",
  ];
  static override strict = false;
  static override args = {
    serial: optionalArg(
      "whole, in hex, as lockd auth inspect shows; an owner that ends with it; or a client's name",
    ),
  };
  static override flags = {
    "server-in": serverBundleFlag,
    list: Flags.boolean({ description: "show what is revoked and where; change nothing" }),
    repair: Flags.boolean({
      description: "replace the store's list if it is damaged; needs no serial",
    }),
    out: Flags.string({ description: "file to write; default: that of --server-in" }),
    force: Flags.boolean({
      description: "replace the file of --out if it exists; accept the serial of an island",
    }),
    propagate: Flags.boolean({
      description: "change every server*.pem beside --server-in, and the store",
      allowNo: true,
      default: true,
    }),
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(AuthRevoke);
    const { listRevoked, revokeCertificates } = await import(
      "../../cli/auth/revoke-certificates.ts"
    );
    const { revokingCluster } = await import("../../features/islands/cli/known-clients.ts");
    if (!flags.list) return await revokeCertificates(argv, flags, this.input, revokingCluster);
    if (flags.repair) throw new UsageError("--list changes nothing; leave it out to repair");
    if (argv.length > 0) throw new UsageError("--list takes no serial; leave it out to revoke");
    await listRevoked(flags, this.input, revokingCluster);
  }
}
