import { loadServerPaths } from "../../../cli/auth/bundle-paths.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { trustFlags } from "../../../cli/flags.ts";
import { writeResult } from "../../../cli/output/output.ts";
import { plainText } from "../../../platform/text.ts";

export default class TcTrustList extends BaseCommand {
  static override summary = "List the trusted CAs of other islands";
  static override description =
    "One line for each certificate in the trust directory, and one for each file that a server " +
    "would skip, with the reason.";
  static override hiddenAliases = ["tc:trust:ls"];
  static override examples = ["lockd tc trust list", "lockd tc trust list --json"];
  static override flags = trustFlags;

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcTrustList);
    const { listTrust } = await import("../../../features/islands/security/change-trust.ts");
    const paths = await loadServerPaths(flags, process.env);
    const entries = listTrust(paths.trustDirectory(flags["trust-dir"]));
    const lines = entries.map((entry) => {
      const what =
        "error" in entry ? `(${entry.error})` : `${entry.subject}  (sha256:${entry.fingerprint})`;
      return `${plainText(`${entry.path}  ${what}`)}\n`;
    });
    await writeResult(flags, entries, lines.join("") || "(no trusted TC CAs)\n");
  }
}
