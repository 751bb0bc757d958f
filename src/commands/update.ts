import { existsSync } from "node:fs";
import { UsageError } from "../api/usage-error.ts";
import {
  casFlags,
  dataFlags,
  Flags,
  leaseOnlyFlags,
  optionalArg,
  outputFlag,
} from "../cli/flags.ts";
import { isJsonText, jsonAsFileName } from "../cli/input/input.ts";
import { LeaseCommand } from "../cli/lease/lease-command.ts";
import { casInput } from "../cli/lease/lease-input.ts";
import { formatOf, writeResult } from "../cli/output/output.ts";
import { changeLines, writeChange } from "../cli/state/change-output.ts";
import { type StateType, sendState, stateTypes } from "../cli/state/state-format.ts";
import { refuseKeyAndValue } from "../cli/state/update-advice.ts";

export default class Update extends LeaseCommand {
  static override summary = "Stage a new state for a key you hold";
  static override description =
    "Reads JSON or YAML from -d, a file or stdin. Nobody else sees the change before release. " +
    "To take the key only for this change, put `lockd run KEY --` in front.";
  static override examples = [
    "echo '{\"step\":2}' | lockd update",
    "lockd run orders -- lockd update -d '{\"step\":3}'",
    'lockd update state.yaml --if-version "$LOCKD_CLIENT_VERSION"',
    "lockd update --metadata-only --query-hidden",
  ];
  static override args = { input: optionalArg("file, or - for stdin") };
  static override flags = {
    ...leaseOnlyFlags,
    ...dataFlags("the state"),
    ...casFlags,
    type: Flags.string({
      options: [...stateTypes],
      default: "auto",
      description: "form of the input",
    }),
    "query-hidden": Flags.boolean({ allowNo: true, description: "hide the key from queries" }),
    "metadata-only": Flags.boolean({ description: "change only the metadata, read no input" }),
    output: outputFlag("json", "text", "env"),
  };

  override async run(): Promise<void> {
    refuseKeyAndValue(this.argv);
    const { flags, args } = await this.parse(Update);
    const { data, file } = flags;
    if ([args.input, data, file].filter((one) => one !== undefined).length > 1) {
      throw new UsageError("give only one of INPUT, --data and --file; a key is named with -k");
    }
    if (args.input !== undefined && !existsSync(args.input)) {
      if (isJsonText(args.input)) throw jsonAsFileName(args.input);
      if (/^\w[^.]*$/.test(args.input)) {
        throw new UsageError(`${args.input} cannot be read: no such file; a key is named with -k`);
      }
    }
    const action = flags["metadata-only"] ? "metadata" : undefined;
    const { lockd, lease, stage } = await this.connectAsWriter(flags, undefined, action);
    const request = { ...lease, ...casInput(flags), queryHidden: flags["query-hidden"] };
    const call = this.call;
    if (flags["metadata-only"]) {
      const { version } = await stage(() => lockd.updateMetadata(request, call));
      await writeResult(flags, { version }, changeLines(formatOf(flags), { version }));
      return;
    }
    const type = flags.type as StateType;
    const input = file ?? args.input;
    const result = await stage(() => sendState(lockd, { request, call, input, data, type }));
    await writeChange(flags, result);
  }
}
