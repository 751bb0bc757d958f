import { UsageError } from "../../../api/usage-error.ts";
import { certificateOptionsOf, issueInto, newFlags } from "../../../cli/auth/new-bundle.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags } from "../../../cli/flags.ts";

export default class AuthNewCa extends BaseCommand {
  static override summary = "Make the CA that signs all bundles, and the storage key";
  static override description =
    "Back this file up, and keep it private: it can issue any right, and without its storage key " +
    "an encrypted store cannot be read. Exit code 4: the file exists. --force makes a new CA, " +
    "after which you must issue all bundles again; the old storage keys stay in the file.";
  static override examples = [
    "lockd auth new ca",
    "lockd auth new ca --cn team-a --out /etc/lockd/ca.pem",
    "lockd auth new ca --rotate-storage-key && lockd auth new server --force",
  ];
  static override flags = {
    ...newFlags("ca"),
    "rotate-storage-key": Flags.boolean({
      description: "keep the CA, and make a new storage key",
    }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(AuthNewCa);
    const options = certificateOptionsOf(flags, Date.now());
    const rotates = flags["rotate-storage-key"];
    const unused = ["cn", "valid-for", "key-type"].find(
      (name) => rotates && this.input.typed.has(name),
    );
    if (unused !== undefined) {
      throw new UsageError(`--rotate-storage-key keeps the certificate; leave out --${unused}`);
    }
    const { rotateStorageKey, writeCa } = await import("../../../security/issue-bundle.ts");
    if (rotates) await issueInto("ca", { ...flags, force: true }, rotateStorageKey);
    else await issueInto("ca", flags, (file) => writeCa(file, options));
  }
}
