import { UsageError } from "../api/usage-error.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { Flags, keyArgs, keyFlags, outputFlag } from "../cli/flags.ts";
import { keyInput } from "../cli/lease/lease-input.ts";
import { statusJson, statusText } from "../cli/lease/lease-output.ts";
import { writeResult } from "../cli/output/output.ts";

export default class Status extends BaseCommand {
  static override summary = "Show who holds a key, since when, and for how much longer";
  static override description =
    "Also the fencing token, the callers waiting, and the state's version. With --ha, " +
    "instead of a key: which server owns the store, and how far each standby is behind.";
  static override examples = [
    "lockd status orders",
    "lockd status orders --json",
    "lockd status --ha -s https://a:9341,https://b:9341",
  ];
  static override args = keyArgs;
  static override flags = {
    ...keyFlags,
    ha: Flags.boolean({ description: "show the servers of the store instead of a key" }),
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Status);
    if (flags.ha) {
      if (args.key !== undefined) throw new UsageError("--ha shows servers, and takes no key");
      const { haReport } = await import("../features/shared-log/cli/ha-report.ts");
      const { json, text } = await haReport(await this.connect());
      return await writeResult(flags, json, text);
    }
    const request = keyInput(flags, args.key, process.env);
    const { lockd } = await this.connect();
    const status = await lockd.status(request, this.call);
    await writeResult(flags, statusJson(status), statusText(status));
  }
}
