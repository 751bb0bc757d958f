import { loadServerPaths, resolveConfigPath } from "../../../cli/auth/bundle-paths.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags, trustFlags } from "../../../cli/flags.ts";
import { note, writeResult } from "../../../cli/output/output.ts";
import { asLines } from "../../../cli/output/plain-text.ts";

export default class TcTrustAdd extends BaseCommand {
  static override summary = "Trust the CA of another island";
  static override description =
    "Its certificates may then coordinate transactions here, and its clients are users here, " +
    "with whatever rights that CA gave them. Only the certificate is copied, never a key.";
  static override examples = [
    "lockd tc trust add --ca eu.crt",
    "lockd tc trust add --ca eu.crt --trust-dir /etc/lockd/tc-trust.d",
  ];
  static override flags = {
    ca: Flags.string({
      char: "f",
      description: "file that lockd tc ca-export wrote on the other island",
      required: true,
    }),
    ...trustFlags,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcTrustAdd);
    const { addTrust, anchorsIn } = await import(
      "../../../features/islands/security/change-trust.ts"
    );
    const { makeDirectory } = await import("../../../platform/files/make-directory.ts");
    const directory = (await loadServerPaths(flags, process.env)).trustDirectory(
      flags["trust-dir"],
    );
    const entries = [];
    for (const ca of anchorsIn(resolveConfigPath(flags.ca, "a CA", process.env), "ca")) {
      entries.push(await addTrust(directory, ca, makeDirectory));
    }
    const lines = entries.map(({ added, subject, path }) =>
      added ? `trusted CA ${subject} -> ${path}` : `already trusted: ${path} (${subject})`,
    );
    await writeResult(flags, entries, asLines(lines));
    if (entries.some(({ added }) => added))
      note("note: a running server reads the trust directory again within seconds");
  }
}
