import { casFlags, dataFlags, Flags, leaseOnlyFlags, outputFlag } from "../cli/flags.ts";
import { LeaseCommand } from "../cli/lease/lease-command.ts";
import { casInput } from "../cli/lease/lease-input.ts";
import { writeChange } from "../cli/state/change-output.ts";
import {
  changeLocal,
  mutationArgs,
  noteMistakes,
  readMutations,
} from "../features/query/cli/mutations.ts";

export default class Mutate extends LeaseCommand {
  static override summary = "Change parts of a state you hold";
  static override description =
    "Applies LQL mutations on the server or in the store, and changes only the fields that they " +
    "name. See docs/reference/lql.md.";
  static override usage = "mutate MUTATION... [FLAGS]";
  static override examples = [
    "lockd mutate '/count++' 'time:/seen=NOW'",
    "lockd mutate '/owner{/name=\"Ada\",rm:/old}' --if-version 4",
    "lockd mutate --local 'textfile:/notes=notes.txt'",
  ];
  static override strict = false;
  static override args = mutationArgs;
  static override flags = {
    ...leaseOnlyFlags,
    ...dataFlags("mutations"),
    ...casFlags,
    local: Flags.boolean({
      char: "l",
      description: "apply the mutations in this process; allows file values",
    }),
    output: outputFlag("json", "text", "env"),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(Mutate);
    const input = await readMutations(argv, flags, flags.local ? "allow" : "refuse");
    const { lockd, lease, stage } = await this.connectAsWriter(flags);
    const cas = casInput(flags);
    const result = await stage(() =>
      flags.local
        ? changeLocal(lockd, { ...input, lease, cas, fetchedCas: true }, this.call)
        : lockd.mutate({ ...lease, ...cas, mutations: input.expressions }, this.call),
    );
    noteMistakes(input);
    await writeChange(flags, result);
  }
}
