import { BaseCommand } from "../cli/base-command.ts";
import { Flags, keyArgs, keyFlags } from "../cli/flags.ts";
import { keyInput } from "../cli/lease/lease-input.ts";
import { note } from "../cli/output/output.ts";
import { clientEnvironment } from "../cli/run/run-environment.ts";
import { runKeys, runPlan, splitCommand } from "../cli/run/run-plan.ts";
import { defaultOwner } from "../sdk/call-options.ts";

export default class Run extends BaseCommand {
  static override summary = "Run a command while holding a key";
  static override description =
    "Waits for the lease, runs the command, keeps the lease alive, and ends with the command's " +
    "exit code. What the command does under $LOCKD_TXN_ID (update, acquire, enqueue --txn-id) is " +
    "one transaction: committed when it ends with 0, else rolled back. The command is killed " +
    "before anyone else can get a key. Exit code 5: busy; 6: the lease was lost; 126, 127: the " +
    "command cannot be run. On another island the command adds --island NAME.";
  static override usage = "run KEY [FLAGS] -- COMMAND [ARGUMENTS...]";
  static override examples = [
    "lockd run nightly -- ./backup.sh",
    "lockd run deploy --no-wait --ttl 1m -- make deploy",
    "lockd run accounts/a --also accounts/b -- ./transfer.sh",
    "lockd run accounts/a --also accounts/b@us -- ./transfer.sh",
    "lockd run report -- sh -c 'date | ./report | lockd update --type raw'",
    "lockd run import -- sh -c './load && lockd enqueue done --txn-id $LOCKD_TXN_ID'",
  ];
  static override args = keyArgs;
  static override flags = {
    ...keyFlags,
    also: Flags.string({
      multiple: true,
      description: "hold this key too, [NAMESPACE:]KEY[@ISLAND]; all change together; repeatable",
    }),
    islands: Flags.boolean({
      description: "let the transaction reach over islands; --also KEY@ISLAND implies it",
    }),
    wait: Flags.string({ description: "how long to wait for the keys; default forever" }),
    "no-wait": Flags.boolean({ description: "do not wait", exclusive: ["wait"] }),
    ttl: Flags.string({ description: "lease time, renewed while it runs", default: "30s" }),
    owner: Flags.string({ description: "who holds it; default <hostname>-<pid>" }),
    "commit-on": Flags.string({
      description: "exit codes that commit, any, or never",
      default: "0",
    }),
    "term-grace": Flags.string({
      description: "time between SIGTERM and SIGKILL; default ttl/4, 5s at most",
    }),
    quiet: Flags.boolean({ char: "q", description: "suppress lockd's own messages on stderr" }),
  };

  protected override async run(): Promise<void> {
    const { own, command } = splitCommand(this.argv);
    const { flags, args } = await this.parse(Run, own);
    const plan = runPlan({ ...flags, noWait: flags["no-wait"] });
    const keys = runKeys(keyInput(flags, args.key, process.env), flags.also ?? []);
    const connection = await this.connect();
    const { runUnderLease } = await import("../cli/run/run-under-lease.ts");
    process.exitCode = await runUnderLease({
      ...plan,
      connection,
      input: this.input,
      call: this.call,
      command,
      env: clientEnvironment(flags, process.env),
      keys,
      acquire: { ...plan.acquire, owner: flags.owner ?? defaultOwner() },
      overIslands: flags.islands || keys.some(({ islandName }) => islandName !== undefined),
      say: (text) => (flags.quiet ? undefined : note(`lockd run: ${text}`)),
    });
    // A hung call (a dead network disk) must not keep the process from exiting.
    setTimeout(() => process.exit(), plan.closeTimeoutMs).unref();
  }
}
