import { writeFields } from "../api/operations/fields.ts";
import { keyCalls } from "../api/operations/keys.ts";
import { BaseCommand } from "../cli/base-command.ts";
import { Flags, keyArgs, keyFlags, leaseFlags, outputFlag } from "../cli/flags.ts";
import { acquireLease, exportLease } from "../cli/lease/acquire.ts";
import { acceptGrant, acquireTxn } from "../cli/lease/acquire-txn.ts";
import { typedKey } from "../cli/lease/lease-input.ts";
import { note, noteWriter, writeResult } from "../cli/output/output.ts";
import { txnTarget } from "../cli/shell/shell-rules.ts";
import { waitFlags, waitSecondsOf } from "../cli/wait-flags.ts";
import { defaultOwner } from "../client/calls/call-options.ts";
import { firstGiven, parseTtlSeconds } from "../platform/values.ts";

export default class Acquire extends BaseCommand {
  static override summary = "Take the exclusive lease of a key";
  static override description =
    "Prints assignments for eval, so that later commands need no flags. Without a key one is " +
    "generated (a UUIDv7). Exit code 5: somebody else holds the key; " +
    "4: a begun transaction is lost.";
  static override examples = [
    'lease=$(lockd acquire orders --ttl 30s --no-wait) || exit; eval "$lease"',
    "lockd acquire -k migrations/2026 --if-not-exists --wait 1m --json",
  ];
  static override args = keyArgs;
  static override flags = {
    ...keyFlags,
    ttl: Flags.string({ description: "lease time", default: "30s" }),
    ...waitFlags("for the key", "10s"),
    owner: Flags.string({ description: "holder's name; default <hostname>-<pid>" }),
    "txn-id": leaseFlags["txn-id"],
    implicit: Flags.boolean({ description: "let the server choose the transaction id" }),
    "idempotency-key": Flags.string({
      description: "get the same lease when this acquire is repeated, by the same --owner, in 30s",
    }),
    "if-not-exists": Flags.boolean({
      description: "only when the key was never acquired, or is deleted",
    }),
    output: outputFlag("text", "json", "github-env"),
    quiet: Flags.boolean({ char: "q", description: "do not report who holds the key" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Acquire);
    const request = {
      key: typedKey(flags, args.key),
      namespace: firstGiven(flags.namespace),
      owner: firstGiven(flags.owner) ?? defaultOwner(),
      ttlSeconds: parseTtlSeconds(flags.ttl, "--ttl"),
      blockSeconds: waitSecondsOf(flags, "10s"),
      ifNotExists: flags["if-not-exists"],
      idempotencyKey: flags["idempotency-key"],
    };
    const call = this.interruptibleCall();
    const { env } = process;
    const { shell } = this;
    const input = txnTarget(
      shell,
      this.input,
      firstGiven(flags["txn-id"], env.LOCKD_CLIENT_TXN_ID),
    );
    const connection = await this.connect(input);
    const txn = await acquireTxn(flags, { ...connection, shell, input }, call);
    // The target that `txn begin` exported applies only while that transaction lasts.
    const hasEnded = input !== this.input && txnTarget(shell, this.input, txn.txnId) === this.input;
    const acquirer = { ...(hasEnded ? await this.connect() : connection), shell, input };
    const { lockd, mode } = acquirer;
    const { txnId, txnLocal, island } = txn;
    const options = { ...call, say: noteWriter(flags.quiet || flags.json, "lockd acquire") };
    const lease = await acquireLease(lockd, { ...request, txnId, txnLocal, island }, env, options);
    const origin = await acceptGrant(acquirer, lease, txn);
    const noteGenerated = noteWriter(flags.quiet || request.key !== undefined, "lockd acquire");
    noteGenerated(`no key was given, so one was made: ${lease.key}`);
    const named = island === undefined ? firstGiven(flags["txn-id"]) : txnId;
    if (named !== undefined && named !== lease.txnId) {
      note(`transaction ${txnId} is over; ${lease.key} is held under a new one: ${lease.txnId}`);
    }
    const json = writeFields(keyCalls.acquire.response, lease);
    if (flags.json || flags.output === "json") return await writeResult(flags, json, "");
    const acquired = { input: this.input, lease, mode, origin, isLocal: txnLocal };
    await exportLease(shell, acquired, { lockd, txn, call, output: flags.output });
  }
}
