import { BaseCommand } from "../cli/base-command.ts";
import { destructiveFlags, Flags, keyArgs, leaseFlags, outputFlag } from "../cli/flags.ts";
import { leaseInput } from "../cli/lease/lease-input.ts";
import { releaseLines } from "../cli/lease/lease-output.ts";
import {
  changesLostError,
  leaseToForce,
  previewRelease,
  releaseLease,
  releasePreviewText,
} from "../cli/lease/release.ts";
import { formatOf, writeOut, writeResult } from "../cli/output/output.ts";
import { asLines } from "../cli/output/plain-text.ts";
import { writeDryRun } from "../cli/state/change-output.ts";
import { recordRelease, recordRollback, refuseToDecide } from "../runner/txn/nested-commands.ts";

export default class Release extends BaseCommand {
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
    const { env } = process;
    const options = { env, txn: "required", isRelease: true } as const;
    const own = flags.force ? undefined : leaseInput(flags, args.key, options);
    const { lockd } = await this.connect();
    const request = own
      ? { ...own, rollback: flags.rollback }
      : await leaseToForce(lockd, flags, args.key, this.call);
    if (!request) return await writeResult(flags, { released: false }, "released: false\n");
    if (flags["dry-run"]) {
      const preview = await previewRelease(lockd, request, this.call);
      const { held, state, participants } = preview;
      const json = { released: true, held, state, participants };
      return await writeDryRun(flags, json, releasePreviewText(preview));
    }
    refuseToDecide(request.txnId, env);
    if (request.rollback) await recordRollback(request.txnId, env);
    await recordRelease(request, env);
    const result = await releaseLease(lockd, request, this.call);
    if (formatOf(flags) === "env") await writeOut(releaseLines());
    else await writeResult(flags, result, asLines(`released: ${result.released}`));
    if (result.lost === true) throw changesLostError(request);
  }
}
