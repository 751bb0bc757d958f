import { UsageError } from "../../../api/usage-error.ts";
import {
  caInFlag,
  certificateOptionsOf,
  hostsOf,
  issueInto,
  newFlags,
} from "../../../cli/auth/new-bundle.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags } from "../../../cli/flags.ts";

export default class AuthNewServer extends BaseCommand {
  static override summary = "Issue a server bundle, for mTLS and the encryption of its store";
  static override description =
    "The bundle has every right and the storage key: keep it on the server. --force renews an " +
    "existing bundle, and keeps its node id, denylist, storage keys and, without --hosts, its " +
    "hosts. A bundle of tc init or tc join also keeps its name and renewal, and shares no " +
    "storage key with the CA. A running server " +
    "loads the certificate; a new storage key needs a restart. Exit code 4: the file of --out " +
    "exists.";
  static override examples = [
    "lockd auth new server",
    "lockd auth new server --hosts locks-1.example.com,10.0.0.5 --out locks-1.pem",
    "lockd auth new server --force",
  ];
  static override flags = {
    ...caInFlag,
    ...newFlags("server"),
    hosts: Flags.string({
      description: "names and addresses of the server, for clients that check them, such as curl",
      multiple: true,
    }),
    "rotate-storage-key": Flags.boolean({
      description: "for an island of tc init or tc join: keep the certificate, and make a new key",
    }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(AuthNewServer);
    const options = { ...certificateOptionsOf(flags, Date.now()), hosts: hostsOf(flags.hosts) };
    const { rotateOwnStorageKey, writeServer } = await import("../../../security/issue-bundle.ts");
    if (!flags["rotate-storage-key"]) {
      return await issueInto("server", flags, (file, ca) => writeServer(file, ca(), options));
    }
    const unused = ["cn", "valid-for", "hosts", "ca-in"].find((name) => this.input.typed.has(name));
    if (unused !== undefined) {
      throw new UsageError(`--rotate-storage-key keeps the certificate; leave out --${unused}`);
    }
    await issueInto("server", { ...flags, force: true }, rotateOwnStorageKey, false);
  }
}
