import { BaseCommand } from "../cli/base-command.ts";
import { Flags } from "../cli/flags.ts";
import { jsonText, writeOut } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";

export default class Version extends BaseCommand {
  static override summary = "Print the version";
  static override description = "The version of this program; lockd doctor shows a server's.";
  static override examples = ["lockd version", "lockd version --semver"];
  static override flags = {
    version: Flags.boolean({ description: "only the version", exclusive: ["semver"] }),
    semver: Flags.boolean({ description: "only MAJOR.MINOR.PATCH[-pre]" }),
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(Version);
    const { version } = this.context;
    const bare = /^v?(\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?)/.exec(version)?.[1] ?? version;
    if (flags.json) await writeOut(jsonText({ version, semver: bare }));
    else if (flags.semver) await writeOut(asLines(bare));
    else await writeOut(asLines(flags.version ? version : `pkt.systems/lockd ${version}`));
  }
}
