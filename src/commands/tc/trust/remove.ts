import { UsageError } from "../../../api/usage-error.ts";
import { loadServerPaths } from "../../../cli/auth/bundle-paths.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags, trustFlags } from "../../../cli/flags.ts";
import { note, writeResult } from "../../../cli/output/output.ts";
import { plainText } from "../../../platform/text.ts";

export default class TcTrustRemove extends BaseCommand {
  static override summary = "Stop trusting the CA of another island";
  static override description =
    "Deletes its file from the trust directory. Exit code 3: there is no such entry.";
  static override hiddenAliases = ["tc:trust:rm"];
  static override examples = [
    "lockd tc trust remove --fingerprint 3f9c0a1b2d4e5f60",
    "lockd tc trust remove --file ca-3f9c0a1b2d4e5f60.pem",
  ];
  static override flags = {
    fingerprint: Flags.string({ description: "as lockd tc trust list shows", exclusive: ["file"] }),
    file: Flags.string({ char: "f", description: "name of a file in the trust directory" }),
    ...trustFlags,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcTrustRemove);
    const { removeByFile, removeByFingerprint } = await import(
      "../../../features/islands/security/change-trust.ts"
    );
    const provided = flags.fingerprint ?? flags.file;
    if (provided === undefined) throw new UsageError("--fingerprint or --file is required");
    const directory = (await loadServerPaths(flags, process.env)).trustDirectory(
      flags["trust-dir"],
    );
    const remove = flags.file === undefined ? removeByFingerprint : removeByFile;
    const removed = await remove(directory, provided);
    const lines = removed.map((file) => `removed ${plainText(file)}\n`);
    await writeResult(flags, { removed }, lines.join(""));
    note("note: a running server reads the trust directory again within seconds");
  }
}
