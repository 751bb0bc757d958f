import {
  caInFlag,
  certificateOptionsOf,
  claimFlags,
  claimsOf,
  issueInto,
  lostRightNotes,
  newFlags,
} from "../../../cli/auth/new-bundle.ts";
import { BaseCommand } from "../../../cli/base-command.ts";

export default class AuthNewClient extends BaseCommand {
  static override summary = "Issue a client bundle with rights in some namespaces";
  static override description =
    "The one file that a client needs: copy it to <config-dir>/client.pem on its machine, or " +
    "name it with --bundle. A right on a namespace overrides the right on all namespaces, even " +
    "if it is weaker. `lockd tc invite --client` needs no copying. Exit code 4: the file of " +
    "--out exists.";
  static override examples = [
    "lockd auth new client",
    "lockd auth new client --cn worker-1 -n default,orders=w --out worker-1.pem",
    "lockd auth new client --cn dashboard --read-all --valid-for 720h",
  ];
  static override flags = {
    ...caInFlag,
    ...newFlags("client"),
    ...claimFlags,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(AuthNewClient);
    const options = { ...certificateOptionsOf(flags, Date.now()), claims: claimsOf(flags) };
    const { writeClient } = await import("../../../security/issue-bundle.ts");
    await issueInto("client", flags, async (file, ca) => {
      const { notes } = await writeClient(file, ca(), options);
      return { file, notes: [...notes, ...lostRightNotes(flags)] };
    });
  }
}
