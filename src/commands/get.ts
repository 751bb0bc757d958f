import { failure } from "../api/errors.ts";
import { Flags, keyArgs, leaseFlags } from "../cli/flags.ts";
import { LeaseCommand } from "../cli/lease/lease-command.ts";
import { fieldLines, note, noteIfFormatName, noteLines } from "../cli/output/output.ts";
import { printState, type StateType, stateTypes } from "../cli/state/state-format.ts";

export default class Get extends LeaseCommand {
  static override summary = "Read the state of a key";
  static override description =
    "The holder of the key's lease sees its staged changes; everybody else sees the committed " +
    "state. An empty state prints null; with --require it is exit code 3.";
  static override examples = ["lockd get orders", "lockd get -o state.yaml"];
  static override args = keyArgs;
  static override flags = {
    ...leaseFlags,
    public: Flags.boolean({ description: "the committed state, even with a lease" }),
    output: Flags.string({ char: "o", description: "file to write, - for stdout", default: "-" }),
    type: Flags.string({
      options: [...stateTypes],
      default: "auto",
      description: "form of the output",
    }),
    "show-meta": Flags.boolean({ description: "version and etag on stderr" }),
    require: Flags.boolean({ description: "an empty state is exit code 3" }),
    quiet: Flags.boolean({ char: "q", description: "no summary on stderr" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Get);
    const options = { txn: "optional" } as const;
    const state = await this.readKey(flags, args.key, options, async (lockd, request) => {
      const found = await lockd.get(request, this.call);
      if (found.exists || !flags.require) return found;
      throw failure("state_not_found", `${request.key} has no state`);
    });
    const type = flags.type as StateType;
    const written = await printState(state, { file: flags.output, type });
    noteIfFormatName(flags.output, `--type ${flags.output === "yaml" ? "yaml" : "json"}`);
    if (flags.quiet) return;
    // Only for people: scripts may parse the summary on stderr.
    if (!state.exists && process.stderr.isTTY && !flags.json) {
      note("note: the key has no state; with --require that is exit code 3");
    }
    const version = state.exists ? String(state.version) : "";
    note(JSON.stringify({ bytes: written, etag: state.exists ? state.etag : undefined, version }));
    if (flags["show-meta"]) noteLines(fieldLines({ version, etag: String(state.etag) }));
  }
}
