import { failure } from "../../api/errors.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { type ContextFile, changeContexts, contextName } from "../../cli/connection/contexts.ts";
import { contextInput, noteContextOverrides } from "../../cli/context.ts";
import { destructiveFlags, Flags, requiredArg } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";

export default class ContextAdd extends BaseCommand {
  static override summary = "Give a name to a set of connection settings";
  static override description =
    "One of --server, --island and --store is required; --namespace, --bundle, --server-name, " +
    "--timeout, --close-timeout, --keepalive-timeout, --retries, --disable-mtls and " +
    "--no-endpoint-shuffle are saved with it when they are passed here. Exit code 4: that name " +
    "exists; see --force.";
  static override usage = "context add NAME [FLAGS]";
  static override examples = [
    "lockd context add production -s a:9341,b:9341 --bundle client.pem -n shop",
    "lockd context add local --store disk:///var/lib/lockd --use",
    "lockd context add eu --island eu --timeout 5s",
    "lockd context add local --store disk:///srv/lockd --force --dry-run",
  ];
  static override args = { name: requiredArg("name of the context") };
  static override flags = {
    namespace: Flags.string({ char: "n", description: "namespace of keys that name none" }),
    force: Flags.boolean({ description: "replace the context of that name" }),
    ...destructiveFlags,
    use: Flags.boolean({ description: "use it from now on" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(ContextAdd);
    const name = contextName(args.name);
    const context = contextInput(flags, this.input.typed);
    let replaced = false;
    const withNew = (file: ContextFile): ContextFile => {
      replaced = file.contexts.has(name);
      if (replaced && !flags.force) throw failure("already_there", `context "${name}" exists`);
      const contexts = new Map(file.contexts).set(name, context);
      return { current: flags.use ? name : file.current, contexts };
    };
    const dry = flags["dry-run"];
    const { current } = await changeContexts(process.env, withNew, { dryRun: dry });
    if (flags.use && !dry) noteContextOverrides(name, process.env);
    const json = { dry_run: dry || undefined, added: name, replaced, current: current ?? null };
    const verb = replaced ? "replace" : "add";
    const done = dry ? `would ${verb}` : `${verb.replace(/e$/, "")}ed`;
    const using = current === name ? ", in use" : "";
    await writeResult(flags, json, asLines(`${done} context ${name}${using}`));
  }
}
