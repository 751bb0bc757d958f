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

export default class SetState extends LeaseCommand {
  static override summary = "Change parts of a state you hold, applying the mutations locally";
  static override description =
    "Reads the state, applies LQL mutations and stages the result, all streamed. Values may come " +
    "from files. Refused when the state changed meanwhile, unless --no-cas.";
  static override usage = "set MUTATION... [FLAGS]";
  static override examples = [
    "lockd set '/status=done'",
    "lockd set 'file:/report=report.pdf' '/pages=+3'",
    "lockd set --no-cas '/beat++'",
  ];
  static override strict = false;
  static override args = mutationArgs;
  static override flags = {
    ...leaseOnlyFlags,
    ...dataFlags("mutations"),
    ...casFlags,
    "no-cas": Flags.boolean({ description: "do not check that the state is unchanged" }),
    output: outputFlag("json", "text", "env"),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(SetState);
    const input = await readMutations(argv, flags, "allow");
    const { lockd, lease, stage } = await this.connectAsWriter(flags);
    const fetchedCas = flags["no-cas"] !== true;
    const cas = fetchedCas ? casInput(flags) : {};
    const result = await stage(() =>
      changeLocal(lockd, { ...input, lease, cas, fetchedCas }, this.call),
    );
    noteMistakes(input);
    await writeChange(flags, result);
  }
}
