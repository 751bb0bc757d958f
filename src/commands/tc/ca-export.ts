import { loadServerPaths, resolveConfigPath } from "../../cli/auth/bundle-paths.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, outputFlag } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";

export default class TcCaExport extends BaseCommand {
  static override summary = "Print the certificate of this island's CA, without any key";
  static override description =
    "For lockd tc trust add on other islands, or for clients such as curl --cacert. A bundle " +
    "that is changing over to a new CA has two, and both are exported.";
  static override examples = ["lockd tc ca-export", "lockd tc ca-export --out eu.crt"];
  static override flags = {
    bundle: Flags.string({
      char: "b",
      description: "default: the server's bundle setting, else <config-dir>/server.pem",
    }),
    out: Flags.string({ description: "file to write instead of printing" }),
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(TcCaExport);
    const { anchorsIn, trustEntryOf, saveExport } = await import(
      "../../features/islands/security/change-trust.ts"
    );
    const paths = await loadServerPaths(flags, process.env);
    const cas = anchorsIn(paths.bundle(flags.bundle), "server");
    const pem = cas.join("");
    const file =
      flags.out === undefined ? undefined : resolveConfigPath(flags.out, "a file", process.env);
    if (file !== undefined) await saveExport(file, pem);
    const text = file === undefined ? pem : asLines(`wrote CA cert to ${file}`);
    await writeResult(flags, { wrote: file, cas: cas.map(trustEntryOf), pem }, text);
  }
}
