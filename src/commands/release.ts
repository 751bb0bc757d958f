import { destructiveFlags, Flags, keyArgs, leaseFlags, outputFlag } from "../cli/flags.ts";
import { LeaseCommand } from "../cli/lease/lease-command.ts";
import {
  changesLostError,
  previewRelease,
  releaseByForce,
  writePreview,
} from "../cli/lease/release.ts";
import { planRelease, releaseForScript } from "../cli/lease/script-release.ts";
import { shellLines } from "../cli/output/eval-output.ts";
import { formatOf, writeOut, writeResult } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";
import { releaseVariables } from "../cli/shell/shell-variables.ts";
import { refuseToDecide } from "../runner/txn/nested-commands.ts";

export default class Release extends LeaseCommand {
  static override summary = "End a lease and commit what it staged";
  static override description =
    "With --rollback the staged changes are discarded. Other changed keys of the same " +
    "transaction are committed or rolled back too, and listed; --dry-run previews that. A lease " +
    "that is already gone is not an error, unless it had staged changes: those are lost, and the " +
    "exit code is 6.";
  static override examples = [
    "lockd release",
    "lockd release orders --force",
    "lockd release --rollback --dry-run --output text",
    'eval "$(lockd release --output env)"',
  ];
  static override args = keyArgs;
  static override flags = {
    ...leaseFlags,
    ...destructiveFlags,
    yes: Flags.boolean({ char: "y", description: "with --force: do not ask" }),
    rollback: Flags.boolean({ description: "discard staged changes instead of committing them" }),
    force: Flags.boolean({ description: "roll back and free a key that somebody else holds" }),
    output: outputFlag("json", "text", "env"),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Release);
    const { shell, input, call } = this;
    if (flags.force) {
      const { lockd } = await this.connect();
      return await releaseByForce(lockd, flags, args.key, { ...call, shell });
    }
    const options = { txn: "required", isRelease: true } as const;
    const holder = await this.connectAsHolder(flags, args.key, options);
    const { lockd, lease } = holder;
    if (!flags["dry-run"]) refuseToDecide(lease.txnId, shell.env);
    const release = { ...holder, shell, input, call, rollback: flags.rollback === true };
    const plan = await planRelease(release);
    if (flags["dry-run"]) {
      const request = { ...lease, rollback: plan.rollback };
      return await writePreview(flags, await previewRelease(lockd, request, call, plan));
    }
    const result = await releaseForScript(release, plan);
    if (formatOf(flags) === "env") await writeOut(shellLines(releaseVariables(shell, lease)));
    else await writeResult(flags, result, asLines(`released: ${result.released}`));
    if (result.lost === true) throw changesLostError(lease);
  }
}
